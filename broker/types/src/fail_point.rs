//! Planted bugs, with which the simulation proves that its invariants can fail.
//!
//! Without the feature `fail-points`, [`fail_point!`](crate::fail_point!) expands to nothing. The bugs are
//! listed in `broker/sim/src/bugs.rs`.

/// The name of the one bug that this process has.
#[cfg(feature = "fail-points")]
pub static ENABLED: std::sync::OnceLock<String> = std::sync::OnceLock::new();

/// If the named bug is enabled, replaces a variable (`let name = value`) or evaluates an expression.
#[cfg(feature = "fail-points")]
#[macro_export]
macro_rules! fail_point {
    (@is_enabled $name:literal) => {
        $crate::fail_point::ENABLED.get().is_some_and(|name| name == $name)
    };
    ($name:literal, let $variable:ident = $value:expr) => {
        let $variable = if $crate::fail_point!(@is_enabled $name) { $value } else { $variable };
    };
    ($name:literal, $action:expr) => {
        if $crate::fail_point!(@is_enabled $name) {
            $action;
        }
    };
}

#[cfg(not(feature = "fail-points"))]
#[macro_export]
macro_rules! fail_point {
    ($($ignored:tt)*) => {};
}
