//! Takes a user's JSON apart one level at a time, so that numbers keep all their digits.

use crate::Result;
use bigdecimal::BigDecimal;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use std::str::FromStr;

/// Bounds the digits and the exponent of a decimal.
pub(crate) const MAX_DIGITS: u64 = 1000;

/// Also limits the depth, and so the recursion of the callers.
pub(crate) fn parse(json: &str) -> Result<Value> {
    serde_json::from_str(json).map_err(|error| format!("it is not JSON: {error}"))
}

/// Like [`parse`], but builds nothing if the text has too few brackets to be nested deeply.
pub(crate) fn check(json: &str) -> Result<()> {
    let is_shallow = json.bytes().filter(|byte| matches!(byte, b'[' | b'{')).count() < 100;
    if is_shallow && serde_json::from_str::<IgnoredAny>(json).is_ok() {
        Ok(())
    } else {
        parse(json).map(drop)
    }
}

pub(crate) fn expected(what: &str, json: &str) -> String {
    format!("expected {what}, but found {json:.60}")
}

pub(crate) fn string(json: &str) -> Result<String> {
    serde_json::from_str(json).map_err(|_| expected("a string", json))
}

pub(crate) fn elements(json: &str) -> Result<Vec<&str>> {
    let elements: Vec<&RawValue> = serde_json::from_str(json).map_err(|_| expected("an array", json))?;
    Ok(elements.into_iter().map(RawValue::get).collect())
}

/// The names and values of an object in their order.
pub(crate) fn members(json: &str) -> Result<Vec<(String, &str)>> {
    let members = ottla_decode::json::members(json).map_err(|_| expected("an object", json))?;
    let mut names = BTreeSet::new();
    if let Some((name, _)) = members.iter().find(|(name, _)| !names.insert(name)) {
        return Err(format!("the field {name:?} appears twice"));
    }
    Ok(members.into_iter().map(|(name, value)| (name, value.get())).collect())
}

/// Accepts a number, or a string with one.
pub(crate) fn decimal(json: &str) -> Result<BigDecimal> {
    let digits = Some(json.trim_matches('"')).filter(|digits| digits.len() as u64 <= MAX_DIGITS);
    let number = digits.and_then(|digits| digits.parse::<BigDecimal>().ok());
    let number = number.filter(|number| number.fractional_digit_count().unsigned_abs() <= MAX_DIGITS);
    number.ok_or_else(|| expected("a decimal", json))
}

/// Refuses a number that would become infinite.
pub(crate) fn float<T: FromStr + Into<f64> + Copy>(what: &str, json: &str) -> Result<T> {
    let digits = json.trim_matches('"');
    let is_special = matches!(digits, "NaN" | "Infinity" | "-Infinity");
    let number = digits.parse().ok().filter(|number: &T| is_special || (*number).into().is_finite());
    number.ok_or_else(|| expected(what, json))
}
