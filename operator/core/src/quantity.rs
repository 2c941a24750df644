//! Parses and compares Kubernetes resource quantities.
//!
//! A size that differs from the spec can cause a volume replacement, so equality must hold across units.
//! `kube_quantity` 0.9 is not used because it compares binary with decimal units through an `f32` factor. An
//! `f64` represents every byte count up to 8 PiB exactly.

/// Parses a quantity such as `10Gi`, `1500M` or `1e9` into bytes. Returns `None` if it is malformed.
#[must_use]
pub fn bytes(text: &str) -> Option<f64> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !matches!(c, '.' | '+' | '-')).unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let number: f64 = number.parse().ok()?;
    let factor = match suffix {
        "" => 1.0,
        "m" => 1e-3,
        "k" => 1e3,
        "M" => 1e6,
        "G" => 1e9,
        "T" => 1e12,
        "P" => 1e15,
        "E" => 1e18,
        "Ki" => 1024.0,
        "Mi" => f64::from(1 << 20),
        "Gi" => f64::from(1 << 30),
        "Ti" => 1024f64.powi(4),
        "Pi" => 1024f64.powi(5),
        "Ei" => 1024f64.powi(6),
        exponent => return exponential(number, exponent),
    };
    Some(number * factor)
}

fn exponential(number: f64, exponent: &str) -> Option<f64> {
    let exponent: i32 = exponent.strip_prefix(['e', 'E'])?.parse().ok()?;
    Some(number * 10f64.powi(exponent))
}

/// True if both quantities are valid and `size` is larger than `than`.
#[must_use]
pub fn is_larger(size: &str, than: &str) -> bool {
    bytes(size).zip(bytes(than)).is_some_and(|(size, than)| size > than)
}

/// True if two quantities mean the same number of bytes, as `1Gi` and `1024Mi` do.
#[must_use]
pub fn is_equal(one: &str, other: &str) -> bool {
    bytes(one).map(f64::ceil) == bytes(other).map(f64::ceil)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_of_all_kinds_are_read() {
        assert_eq!(bytes("1Gi"), Some(1_073_741_824.0));
        assert_eq!(bytes("1.5k"), Some(1500.0));
        assert_eq!(bytes("2e3"), Some(2000.0));
        assert_eq!(bytes("1000m"), Some(1.0));
        assert_eq!(bytes("ten"), None);
        assert_eq!(bytes("1Xi"), None);
    }

    #[test]
    fn sizes_are_compared_whatever_their_unit() {
        assert!(is_larger("1Gi", "1G"));
        assert!(!is_larger("1024Mi", "1Gi"));
        assert!(!is_larger("junk", "1Gi"));
    }
}
