//! The validity of the certificates in use, and the state of reloading.

use super::Listener;
use crate::metrics::Exposition;
use ottla_security::certificates::Validity;
use std::collections::BTreeMap;
use std::time::SystemTime;

/// The certificates of one store that have series. A bundle of public CAs has more.
const CERTIFICATES_MAX: usize = 32;

pub(super) fn write(listeners: &[Listener], out: &mut Exposition) {
    const EXPIRATION: &str = "ottla_tls_certificate_expiration_timestamp_seconds";
    const NOT_BEFORE: &str = "ottla_tls_certificate_not_before_timestamp_seconds";
    const RELOADS: &str = "ottla_tls_reloads_total";
    const FAILED: &str = "ottla_tls_reload_failed";
    out.family(EXPIRATION, "gauge", "The time at which a certificate in use expires.");
    write_certificates(listeners, out, EXPIRATION, |validity| validity.not_after);
    out.family(NOT_BEFORE, "gauge", "The time from which a certificate in use is valid.");
    write_certificates(listeners, out, NOT_BEFORE, |validity| validity.not_before);
    out.family(RELOADS, "counter", "Changes of a listener's key store or trust store that were applied.");
    for Listener { name, reloader, .. } in listeners {
        out.sample(RELOADS, &[("listener", name)], reloader.lock().reloads());
    }
    out.family(FAILED, "gauge", "1 while a listener's changed key store or trust store is unusable.");
    for Listener { name, reloader, .. } in listeners {
        out.sample(FAILED, &[("listener", name)], u8::from(reloader.lock().failure().is_some()));
    }
}

fn write_certificates(
    listeners: &[Listener],
    out: &mut Exposition,
    family: &str,
    time: fn(Validity) -> SystemTime,
) {
    for Listener { name, reloader, .. } in listeners {
        for (store, certificates) in reloader.lock().stores() {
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
