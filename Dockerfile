# The image: /ottla (broker and command line) and /ottla-operator, as one static binary on an empty base.
#
#   docker build -t ottla --build-arg COMMIT=$(git rev-parse --short=12 HEAD) .
#   docker build -t ottla --build-arg BUILD_IMAGE=my-rust .      Rust, a C compiler and glibc 2.34 or later
#   docker run --rm -p 9092:9092 -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 ottla
#
# The final image contains no files from the build image.
ARG BUILD_IMAGE=rust:1.100-bookworm

FROM ${BUILD_IMAGE} AS build
ARG COMMIT=unknown
WORKDIR /src
COPY . .
RUN OTTLA_COMMIT=${COMMIT} sh packaging/build /out && sh packaging/volumes /volumes

# packaging/image reuses this stage with binaries from the host.
FROM scratch
ARG VERSION=0.5.0
ARG COMMIT=unknown
LABEL org.opencontainers.image.title="Ottla" \
      org.opencontainers.image.description="A replicated log for Kubernetes that speaks Kafka's protocol: broker, tools and operator" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}"
COPY --from=build /out/ /
COPY --from=build --chown=65532:65532 /volumes/ /
ENV PATH=/
USER 65532:65532
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s CMD ["/ottla", "ready"]
ENTRYPOINT ["/ottla"]
CMD ["broker", "--default", "listeners=PLAINTEXT://0.0.0.0:9092", "--default", "ottla.http.listener=:9644", "--default", "log.dir=/var/lib/ottla", "--default-config", "/mnt/shared/config/server.properties,/bitnami/kafka/config/server.properties", "--default-volumes", "/var/lib/ottla,/var/lib/kafka/data,/bitnami/kafka/data,/tmp/kraft-combined-logs,/tmp/kafka-logs"]
