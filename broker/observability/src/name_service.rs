//! Keeps a static binary from loading the name-service modules of its host.
//!
//! Static glibc has only the services `files` and `dns` built in. For any other word in `/etc/nsswitch.conf`, such
//! as `myhostname`, it loads the host's module and with it a second glibc, which crashes the process.

/// Makes a binary with static glibc ignore `/etc/nsswitch.conf`. Call it in `main` before any thread starts.
///
/// # Panics
/// If glibc has no memory for the new configuration.
pub fn use_built_in_name_services() {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            /// Declared in `<nss.h>`. It also stops glibc from rereading the file after a change.
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }

        // Without `HOME`, the search for a kubeconfig reads `passwd`.
        for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"services", c"files")]
        {
            // SAFETY: both pointers are to C strings that last as long as the process.
            let status = unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
            assert_eq!(status, 0, "glibc refuses the services of {database:?}");
        }
    }
}
