# The findings about certificates, tokens and ACLs. generate.py describes the fields.

CertificateExpiring:
  severity: warning
  text: certificate {subject} of listener {listener} in {cluster} expires in {value}
  alert:
    # The second condition spares short-lived certificates that are renewed on time.
    expr: >-
      min by (namespace, cluster, listener, store, subject) (
        ottla_tls_certificate_expiration_timestamp_seconds - time() < 14 * 86400
        < (ottla_tls_certificate_expiration_timestamp_seconds - ottla_tls_certificate_not_before_timestamp_seconds) / 5)
    for: 10m
    values:
      value: "{{ $value | humanizeDuration }}"
  runbook: |
    A certificate in use has less than two weeks and less than a fifth of its lifetime left. Once it has expired,
    new connections fail. Replace the file or Secret, and the brokers
    [reload it](security/tls.md#renew-certificates) without a restart. If the certificate should have been renewed
    automatically, check cert-manager or the operator. With `store="truststore"`, the certificate is a trusted CA:
    [change the CA](security/tls.md#change-the-ca), or remove it if it is no longer used.

CertificateReloadFails:
  severity: warning
  text: listener {listener} of broker {broker}{of_cluster} has a problem with its certificates
  remedy: correct the file before the node restarts; see docs/security/tls.md#renew-certificates
  alert:
    expr: max by (namespace, cluster, broker, listener) (ottla_tls_reload_failed) > 0
    for: 10m
  runbook: |
    A key store, trust store or revocation list has changed, but the broker cannot use it and keeps the previous
    one. For the reason, run `ottla cluster health` or search the broker's log for `cannot reload`. Correct the
    files before the broker restarts, because it would then have no previous store. If the reason is a node that
    does not respond, repair the network instead.

RevocationListExpired:
  severity: warning
  text: a revocation list of listener {listener} in {cluster} has expired
  alert:
    expr: min by (namespace, cluster, listener) (ottla_tls_crl_expiration_timestamp_seconds) < time()
    for: 10m
  runbook: |
    The time for the next update of a [revocation list](security/revocation.md) has passed. The list stays in
    force, but certificates that were revoked since then are admitted. Repair the job that updates the file.

ControllerCertificates:
  severity: warning
  text: controller {id} has a problem with its certificates
  remedy: correct the file before the node restarts; see docs/security/tls.md#renew-certificates

SigningKeysMissing:
  severity: critical
  text: listener {listener} of broker {broker} refuses every token
  remedy: check sasl.oauthbearer.jwks.endpoint.url; the broker's log has the cause

SigningKeysStale:
  severity: notice
  text: listener {listener} of broker {broker} cannot fetch its signing keys
  remedy: check sasl.oauthbearer.jwks.endpoint.url; the broker's log has the cause

AclsIneffective:
  severity: notice
  text: the host of some ACLs matches no client
  remedy: replace it by an IP address or a network; `ottla acl list`
