use super::*;

#[test]
fn times_round_trip_in_utc() {
    for (ms, text) in [
        (0, "1970-01-01T00:00:00.000Z"),
        (951_782_400_123, "2000-02-29T00:00:00.123Z"),
        (1_795_378_500_000, "2026-11-22T20:15:00.000Z"),
    ] {
        assert_eq!(format(ms), text);
        assert_eq!(parse(text), Ok(ms));
    }
    assert_eq!(format(i64::MAX), i64::MAX.to_string());
    assert_eq!(parse("2000-02-29"), Ok(951_782_400_000));
    assert_eq!(parse("2026-11-22 20:15"), Ok(1_795_378_500_000));
    assert_eq!(parse("2026-11-22T21:15+01:00"), Ok(1_795_378_500_000));
    for text in ["2026-11-22 20:15:00.000 UTC", "2026-11-22 21:15:00 +0100", "2026-11-22 15:15 -05:00"] {
        assert_eq!(parse(text), Ok(1_795_378_500_000), "{text}");
    }
    for invalid in ["soon", "2026-13-01", "2026-02-30", "-1"] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn the_unit_of_a_unix_time_follows_from_its_size() {
    for zeros in ["", "000", "000000", "000000000"] {
        assert_eq!(parse(&format!("1795378500{zeros}")), Ok(1_795_378_500_000));
    }
    assert_eq!(parse("1795378500.929"), Ok(1_795_378_500_929));
    assert_eq!(parse("1795378500929.2"), Ok(1_795_378_500_929));
    assert_eq!(of_field_ns("1798966800123.456"), Some(1_798_966_800_123_456_000));
    assert_eq!(of_field_ns("1.798966800123456E12"), Some(1_798_966_800_123_456_000));
    assert_eq!(parse("0"), Ok(0));
}

#[test]
fn a_text_that_could_mean_another_time_is_refused() {
    let numbers = ["1234", "2027", "20270105", "202701051200", "20270105120000", "20270105.12", "0.5", "nan"];
    let dates = ["0027-01-05", "1969-12-31", "2612-01-05", "01/05/2027", "2027-01-05T12:00[Europe/Berlin]"];
    for text in numbers.into_iter().chain(dates) {
        assert!(parse(text).is_err(), "{text}");
    }
    assert_eq!(of_field_ns("1234"), Some(1_234_000_000));
}

#[test]
fn a_position_is_not_in_the_future() {
    assert!(parse_position(&format(now_ms() + 60_000)).is_ok());
    assert!(parse_position(&format(now_ms() + 2 * MAX_AHEAD_MS)).unwrap_err().contains("future"));
}

#[test]
fn durations_are_parsed_in_both_forms() {
    assert_eq!(parse_duration("90s"), Ok(90_000));
    assert_eq!(parse_duration("7d"), Ok(604_800_000));
    assert_eq!(parse_duration("P1W"), Ok(604_800_000));
    assert_eq!(parse_duration("P1DT2H30M"), Ok(95_400_000));
    assert_eq!(parse_duration("PT0S"), Ok(0));
    assert_eq!(["1m", "PT1M", "1MIN"].map(parse_duration), [Ok(60_000), Ok(60_000), Ok(60_000)]);
    for invalid in ["", "P", "5", "12x", "PT5", "h", "-1h", "P1M", "1M", "1M 2d", "1mo", "1y", "1,000s"] {
        assert!(parse_duration(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn times_are_understood_as_people_write_them() {
    let now = "2027-01-03T23:30:00Z".parse().unwrap();
    for (expected, forms) in [
        (
            "2027-01-03T08:00:00.000Z",
            "8:00; 08:00:00; 8am; 8:00 a.m.; today 8:00; 2027-01-03 8:00; 2027-1-3T8:00Z",
        ),
        (
            "2027-01-03T08:00:00.000Z",
            "2027/01/03, 8:00\u{202f}AM; 2027-01-03 09:00 +0100; 2027-01-03 9:00 UTC+1",
        ),
        (
            "2027-01-03T08:00:00.000Z",
            "2027-01-03T09:00:00 +01; 2027-01-03 08:00:00 +0000 UTC; 3:00 \u{2212}05:00",
        ),
        ("2027-01-03T20:00:00.000Z", "08:00 PM; 2027-01-03 08:00 PM; 8 pm GMT"),
        (
            "2027-01-03T00:00:00.000Z",
            "today; 12:00 AM; 2027-01-02 24:00; 2027-01-02T24:00:00; 2027-01-03 UTC",
        ),
        ("2027-01-02T12:00:00.000Z", "Yesterday 12 pm"),
        ("2027-01-02T21:06:51.696Z", "2027-01-02 21:06:51.696; 2027-01-02 21:06:51,696"),
        // In that zone, the next day has begun.
        ("2027-01-04T08:00:00.000Z", "09:00 +0100"),
        ("2027-01-01T23:30:00.000Z", "now-48h; NOW - 2d; 2 days ago"),
        ("2027-01-03T23:30:00.000Z", "now; now+0s"),
    ] {
        for text in forms.split(';') {
            assert_eq!(parse_at(text, now).map(format_ns).as_deref(), Some(expected), "{text}");
        }
    }
}

#[test]
fn a_time_is_not_guessed_from_its_parts() {
    let texts = "; 30; 8; 3d; 8:5; 8.00; 24:01; 25:00; 20:00 PM; 0:00 AM; 8:00-9:00; 8:00-9; 8:00 +1500; 8:00 CET; UTC;
        2027-01-03 8; 2027-01-03 1200; 27-01-03; 2027-01-03 8:00 Europe/Berlin; now-30; now-1M; now-; nowhere; ago;
        08:00-10:00; 2027-01-03 12:00-13:00";
    for text in texts.split(';') {
        assert!(parse(text).is_err(), "{text}");
    }
    for text in ["now", "8:00", "today"] {
        assert_eq!(of_field_ns(text), None, "{text}");
    }
}

#[test]
fn an_age_needs_a_unit_and_is_no_time_of_day() {
    let before_ms = now_ms();
    let age_ms = 3 * 86_400_000;
    assert!((before_ms - age_ms..=now_ms() - age_ms).contains(&parse_position("3d").unwrap()));
    assert!(parse_position("30").unwrap_err().contains("30m"));
    assert!(parse_duration("16:30:00").is_err());
    assert!(format(parse_time_or_age("16:30:00").unwrap()).ends_with("T16:30:00.000Z"));
}

#[test]
fn a_number_alone_has_the_unit_of_its_option() {
    assert_eq!(
        ["2", "0.5", "2m"].map(|text| parse_duration_in(text, "s")),
        [Ok(2_000), Ok(500), Ok(120_000)]
    );
    assert_eq!(parse_duration_in("5", "ms"), Ok(5));
    for invalid in ["-1", "nan", "inf", "18446744073709551615"] {
        assert!(parse_duration_in(invalid, "s").is_err(), "{invalid}");
    }
}

#[test]
fn a_shown_duration_can_be_typed_again() {
    for ms in [0, 7, 5_000, 200_000, 5_400_000, 262_800_000] {
        assert_eq!(parse_duration(&format_duration(ms)), Ok(ms.cast_signed()));
    }
}
