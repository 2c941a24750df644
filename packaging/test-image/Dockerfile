# The image for tests: Ottla's image with a shell, and with stand-ins for the scripts of Kafka's images.
#
#   docker build -t ottla-test:8.0.5.0 packaging/test-image
ARG IMAGE=ottla:0.5.0

FROM debian:bookworm AS tools
RUN apt-get update && apt-get install -y --no-install-recommends bash-static busybox-static
COPY . /src
RUN /src/assemble /out

# The script `build` reuses this stage with files from the host.
FROM ${IMAGE}
COPY --from=tools /out/system/ /
COPY --from=tools --chown=65532:65532 /out/confluent/ /etc/confluent/docker/
ENV PATH=/usr/bin:/bin
# Start scripts write files into the current directory.
WORKDIR /tmp
# Kafka's images have no health check, and Testcontainers for Node would wait for the first result.
HEALTHCHECK NONE
ENTRYPOINT []
CMD ["/etc/confluent/docker/run"]
