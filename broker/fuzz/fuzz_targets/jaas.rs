//! Fuzzes JAAS values and files. Any text must also survive being written as a password.

#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::jaas::{self, JaasConfig};
use ottla_security::sasl::{Mechanism, Password};

fuzz_target!(|data: &[u8]| {
    let text = String::from_utf8_lossy(data);
    let _ = (JaasConfig::parse(&text), JaasConfig::parse_file(&text));
    let written =
        JaasConfig::parse(&jaas::format(Mechanism::Plain, "alice", &Password::new(&*text))).unwrap();
    assert_eq!(written.option("password"), Some(&*text));
    assert_eq!(written.option_names().count(), 2);
});
