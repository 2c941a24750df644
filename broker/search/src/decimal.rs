//! Compares decimal numbers exactly. A float would take ids beyond 2^53 for their neighbours.

use std::cmp::Ordering;

/// The number `0.DIGITS × 10^exponent`. The digits neither begin nor end with a zero, and zero has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decimal {
    /// The order of the number and zero.
    sign: Ordering,
    exponent: i64,
    digits: Vec<u8>,
}

impl Decimal {
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (sign, unsigned) = match text {
            [b'-', rest @ ..] => (Ordering::Less, rest),
            [b'+', rest @ ..] | rest => (Ordering::Greater, rest),
        };
        let mut parts = unsigned.splitn(2, |byte| byte.eq_ignore_ascii_case(&b'e'));
        let mut mantissa = parts.next()?.splitn(2, |byte| *byte == b'.');
        let whole = mantissa.next()?;
        let fraction = mantissa.next().unwrap_or_default();
        let written = whole.iter().chain(fraction);
        if written.clone().next().is_none() || !written.clone().all(u8::is_ascii_digit) {
            return None;
        }
        let power: i32 = parts.next().map_or(Some(0), |power| str::from_utf8(power).ok()?.parse().ok())?;
        let leading_zeros = written.clone().take_while(|digit| **digit == b'0').count();
        let mut digits: Vec<u8> = written.skip(leading_zeros).copied().collect();
        while digits.pop_if(|digit| *digit == b'0').is_some() {}
        if digits.is_empty() {
            return Some(Self { sign: Ordering::Equal, exponent: 0, digits });
        }
        Some(Self { sign, exponent: i64::from(power) + whole.len() as i64 - leading_zeros as i64, digits })
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let by_size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign.is_lt() { by_size.reverse() } else { by_size })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Decimal {
        Decimal::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn numbers_are_ordered_by_their_value() {
        let ascending = "-1e400 -10 -9.5 -0.01 0 1e-7 .5 9 10 9007199254740992 9007199254740993 1E+400";
        let numbers = Vec::from_iter(ascending.split(' ').map(number).enumerate());
        for (left_rank, left) in &numbers {
            for (right_rank, right) in &numbers {
                assert_eq!(left.compare(right), left_rank.cmp(right_rank), "{left:?} {right:?}");
            }
        }
        assert_eq!(["250.00", "2.5e2", "-0.0"].map(number), ["250", "0250", "0"].map(number));
    }

    #[test]
    fn other_text_is_no_number() {
        for text in ["", "-", ".", "e5", "1e", "1.2.3", "1,000", "2026-01-01", "NaN", "1e99999999999"] {
            assert_eq!(Decimal::parse(text.as_bytes()), None, "{text}");
        }
    }
}
