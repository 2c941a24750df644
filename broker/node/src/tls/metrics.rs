//! The validity of the certificates in use, and the state of reloading.

use super::reload::Reloader;
use crate::metrics::Exposition;
use ottla_security::certificates::Validity;
use ottla_security::tls::Trusted;
use std::collections::BTreeMap;
use std::time::SystemTime;

/// The certificates of one store that have series. A bundle of public CAs has more.
const CERTIFICATES_MAX: usize = 32;

pub(super) fn write(listeners: &[Reloader], now: SystemTime, out: &mut Exposition) {
    const EXPIRATION: &str = "ottla_tls_certificate_expiration_timestamp_seconds";
    const NOT_BEFORE: &str = "ottla_tls_certificate_not_before_timestamp_seconds";
    const RELOADS: &str = "ottla_tls_reloads_total";
    const LISTS: &str = "ottla_tls_crl_expiration_timestamp_seconds";
    const FAILED: &str = "ottla_tls_reload_failed";
    out.family(EXPIRATION, "gauge", "The time at which a certificate in use expires.");
    write_certificates(listeners, now, out, EXPIRATION, |validity| validity.not_after);
    out.family(NOT_BEFORE, "gauge", "The time from which a certificate in use is valid.");
    write_certificates(listeners, now, out, NOT_BEFORE, |validity| validity.not_before);
    out.family(RELOADS, "counter", "Changes of a listener's key store or trust store that were applied.");
    for reloader @ Reloader { name, .. } in listeners {
        out.sample(RELOADS, &[("listener", name)], reloader.reloads);
    }
    out.family(
        FAILED,
        "gauge",
        "1 while a listener's changed key store, trust store or revocation list is unusable.",
    );
    for reloader @ Reloader { name, .. } in listeners {
        out.sample(FAILED, &[("listener", name)], u8::from(!reloader.failures().is_empty()));
    }
    out.family(LISTS, "gauge", "The time at which the first of a listener's revocation lists expires.");
    for Reloader { name, stores, .. } in listeners {
        if let Some(seconds) = stores.revoked.next_update_seconds() {
            out.sample(LISTS, &[("listener", name)], seconds);
        }
    }
}

fn write_certificates(
    listeners: &[Reloader],
    now: SystemTime,
    out: &mut Exposition,
    family: &str,
    time: fn(Validity) -> SystemTime,
) {
    for reloader @ Reloader { name, .. } in listeners {
        let chain = reloader.stores.keys.as_ref().map(|keys| keys.served_chain(now)).unwrap_or_default();
        let trusted = reloader.stores.trusted.as_ref().map(Trusted::describe).unwrap_or_default();
        for (store, certificates) in [("keystore", chain.as_slice()), ("truststore", trusted)] {
            // A bundle may list a certificate twice, but a series must be unique.
            let unique: BTreeMap<_, _> =
                certificates.iter().take(CERTIFICATES_MAX).map(|info| (&*info.fingerprint, info)).collect();
            for (fingerprint, info) in unique {
                let labels = [
                    ("listener", &**name),
                    ("store", store),
                    ("subject", &info.subject),
                    ("fingerprint", fingerprint),
                ];
                out.sample(family, &labels, super::timestamp(time(info.validity)).as_second());
            }
        }
    }
}
