use super::*;
use ottla_decode::Side;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

const VALUE: &str = r#"{"skip":{"id":1},"user":{"id":70,"name":"Zoë K"},"tags":[1,2],"total":250.0,"zip":"007",
    "items":[{"sku":"a"},{"sku" : "b"}],"url":"/x/y","user.city":"Århus","at":"2026-11-22","gone":null,"f":"run()"}"#;

/// A record with an escape or a schema's prefix takes another path, which must agree.
fn matches(search: &str) -> bool {
    let result = matches_value(search, VALUE.as_bytes());
    for variant in [VALUE.replace('ë', r"\u00eb").replace('/', r"\/"), format!("\0\0\0\0\x09{VALUE}")] {
        assert_eq!(result, matches_value(search, variant.as_bytes()), "{search}");
    }
    result
}

fn matches_value(search: &str, value: &[u8]) -> bool {
    verdict(search, value).unwrap_or_else(|undecoded| panic!("{search}: {undecoded:?}"))
}

fn verdict(search: &str, value: &[u8]) -> Verdict {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(0, Some(b"Order-17"), Some(value), &[("trace.id", Some(&b"abc"[..]))]).unwrap();
    let records = RecordBatch::new(&builder.build()).unwrap().records(1 << 20).unwrap();
    let filter = Filter::parse(search).unwrap_or_else(|error| panic!("{search}: {error}"));
    filter.matches(&records.refs().next().unwrap().unwrap(), &Decoder::default())
}

/// Each list has searches with semicolons between them.
fn assert_selects(test: impl Fn(&str) -> bool, found: &str, missed: &str) {
    let wrongly_missed = found.split(';').filter(|search| !test(search));
    let wrongly_found = missed.split(';').filter(|search| test(search));
    assert_eq!(Vec::from_iter(wrongly_missed.chain(wrongly_found)), [""; 0]);
}

#[test]
fn terms_select_by_key_header_field_and_text() {
    assert_selects(
        matches,
        r#"; order; key:der-1; key=Order-17; key:/^O.*\d$/; header.trace.id=abc; header.trace.id:; ABC; århus; /x/y;
        "id":70; zoë; ZOË; value.user.city=Århus; value.user.id=70; value.user.id:0; value.url:X/; value.tags=2;
        value.tags.0=1; value.user.name="Zoë K"; value.items.sku=b; value.items.1.sku=b; key:17 value.user.id:/^7/;
        value.user:; value.user:zoë; value.items[1].sku='b'; value.items[*].sku=“a”; value.gone=null"#,
        "value=null; key=order-17; key=Order-1; key:/^order/; header.trace:; value:abc; value.id=1; value.user.id=7;
        value.items.0.sku=b; order none; value.none:; value.skip:zoë",
    );
}

#[test]
fn numbers_are_compared_by_value_and_strings_as_text() {
    assert_selects(
        matches,
        "value.total>200; value.total >= 250; value.total<1e3; value.total==250; value.total = 250.00; total:>200;
        value.total!=1; value.none!=1; value.zip=007; value.zip<8; value.at>2026-01-01; user.id=70; $.user.id > 9;
        value.user.id=70.0; value.tags>1",
        "value.total>250; value.total<99; value.total<>250; value.zip=7; value.at>2027-01-01; value.gone>2026-01-01;
        value.user.name>0; value.none<1; value.tags!=2; user.id=7",
    );
}

#[test]
fn pasted_json_is_one_term_in_any_spacing() {
    assert_selects(
        matches,
        r#""id": 70,; "name": "Zoë K",; {"sku":"b"}; "user": {; "id": 1 order; ("id":2 OR "id":1); value.skip={"id": 1};
        {"skip": {"id": 1}, "user": {"id": 70, "name": "Zoë K"}, "tags": [1, 2], "total": 250.0, "zi; "url": "/x/y""#,
        r#""id": 7,; "id": 2,; "sku": "007"; value={"id":1}; key:"id":1; -"id": 1"#,
    );
}

#[test]
fn a_blank_may_follow_a_colon() {
    assert_selects(
        matches,
        "zip: 007; value.zip: 007; value.zip: key=Order-17; value.zip: -none; value.none: OR abc; .value.zip=007",
        "zip: order; value.zip: order; .key==a",
    );
}

#[test]
fn dates_are_compared_as_times() {
    for value in
        [r#"{"at":"2026-11-22T21:15:00+01:00"}"#, r#"{"at":1795378500000}"#, r#"{"at":1795378500.0}"#]
    {
        assert_selects(
            |search| matches_value(search, value.as_bytes()),
            "value.at>2026-11-22; value.at>=2026-11-22 20:15; at<'2026-11-22 20:16'; at>2026-11-22 20:00 UTC order",
            "value.at>2026-11-22 20:15; value.at>2026-11-22T21:00Z; value.at<2026-11-22",
        );
    }
}

#[test]
fn the_habits_of_other_languages_get_a_hint() {
    let habits = r#"a:(b OR c); a:[1 TO 9]; +a; _exists_:a; a IN ('b'); a is null; /a/i; a=True; a=>1; 1<a<3; a>1,000;
        a=b c; value.a>1 000; value.a b=c; a>8:00; a[-1].b=c; 404 NOT FOUND"#;
    assert_selects(
        |search| !Filter::parse(search).unwrap().hints.is_empty(),
        habits,
        "a b; a=1; 'a=1'; NOT a; a=1 AND b; a=1 'b'; a=1 b=2",
    );
}

#[test]
fn and_binds_more_tightly_than_or() {
    assert_selects(
        matches,
        "none OR order; order OR none none; none || order && abc; NOT none; -key:none; !(none OR nil); (none OR run())",
        "(order OR none) none; NOT order; -order; order AND NOT(abc); none or order; -5",
    );
}

#[test]
fn binary_data_is_found_as_it_is_shown() {
    assert_selects(
        |search| matches_value(search, &1017_i64.to_be_bytes()),
        "1017; value=1017; value>1000; value=0x00000000000003f9; 0x03F9",
        "value=101; value=0x03f9; value<1017",
    );
    assert_selects(
        |search| matches_value(search, b"\0\0\0\0\x07\x08Oslo"),
        "oslo; 0x0708",
        "0x0709; value=null",
    );
    assert_selects(
        |search| matches_value(search, b"a\x1b\nbc"),
        r#"a\u001b\nb; value="a\u001b\nbc""#,
        "value:u001b",
    );
    assert_selects(|search| matches_value(search, br#""a\"b""#), r#"a"b; a\"b; value='a"b'"#, "value=a");
}

#[test]
fn text_is_found_in_data_that_is_shown_in_another_way() {
    assert!(matches_value("zoë", br#"INFO {"name":"Zo\u00eb"}"#));
    assert!(matches_value("caf", b"caf\xe9"));
    assert!(matches_value("temp", br"[C:\temp]"));
}

#[test]
fn a_search_tells_how_it_was_read() {
    let reading = |search| Vec::from_iter(Filter::parse(search).unwrap().reading()).join(" ");
    assert_eq!(
        reading("key!=a value.n>2 OR value.n>'1,000'"),
        r#"Read as: (NOT (the key is "a") AND value.n > 2 as a number) OR value.n > "1,000" as text."#
    );
    assert_eq!(reading("id=7"), r#"Read as: value.id is 7 OR the record contains "id=7"."#);
    assert_eq!(reading("https://a"), r#"Read as: the record contains "https://a"."#);
    for (search, hint) in [("a or b", "capitals"), ("key=a*", "wildcard"), ("value.a LIKE b", "needs one of")]
    {
        assert!(reading(search).contains(hint), "{search}");
    }
}

#[test]
fn costly_and_malformed_searches_are_refused() {
    let malformed = r#"/(/; /(a{1000}){1000}/; a b c d e f g h i; a OR; OR a; NOT; (a; a ); (); "a; key=; key=>1;
        key =~ a; > 5; value..a=1; a AND OR b; a | b; value.n>1,000; value.n>2026-13-01; value.items[-1]=a"#;
    let long = ["x".repeat(1_001), "(".repeat(999), "NOT ".repeat(200)];
    for search in malformed.split(';').chain(long.iter().map(String::as_str)) {
        assert!(Filter::parse(search).is_err(), "{search}");
    }
}

#[test]
fn every_short_search_is_parsed_or_refused() {
    let pieces = ["key", "é", " ", "(", ")", "\"", "/", "\\", ":", "=", "-", ".", "OR"];
    let mut searches = vec![String::new()];
    for _ in 0..3 {
        searches = searches.iter().flat_map(|start| pieces.map(|piece| format!("{start}{piece}"))).collect();
    }
    for search in searches {
        match Filter::parse(&search) {
            Ok(filter) => assert_eq!(filter.is_empty(), search.trim().is_empty(), "{search}"),
            Err(reason) => assert!(reason.ends_with('.'), "{search}: {reason}"),
        }
    }
}

#[test]
fn times_are_compared_with_all_their_digits() {
    for value in [r#"{"at":"2026-11-22T20:15:00.000028Z"}"#, r#"{"at":1795378500000028}"#] {
        assert_selects(
            |search| matches_value(search, value.as_bytes()),
            "value.at>2026-11-22T20:15:00.000027Z; value.at>1795378500000027; value.at<9999-12-31;
            value.at=2026-11-22T21:15:00.000028000+01:00; value.at=1795378500000028",
            "value.at>=2026-11-22T20:15:00.000029Z; value.at>1795378500000028; value.at=2026-11-22T20:15Z",
        );
    }
}

#[test]
fn all_words_of_a_time_belong_to_it() {
    // 2027-01-03T09:00:00.123456Z
    for value in [r#"{"at":1798966800123.456}"#, r#"{"at":"2027-01-03 09:00:00.123456"}"#] {
        assert_selects(
            |search| matches_value(search, value.as_bytes()),
            "value.at>=2027-01-03 8:00; at>=2027-01-03 10:00 +0100; value.at<2027-01-03 08:00 PM; value.at<2027-01-03 24:00;
            value.at=2027-01-03 09:00:00.123456; (value.at > 2027-1-3 8 am UTC) order; value.at>now-36500d;
            value.at > now - 36500 days; value.at>36500 days ago; value.at>'now-36500d'; value.at<2027-01-04 AND 17",
            "value.at>=2027-01-03 9:01; value.at>=2027-01-03 09:00 -0100; value.at>now+36500d",
        );
    }
    assert_selects(
        |search| matches_value(search, br#"{"at":"09:30","state":"now"}"#),
        "value.at>'08:00'; value.at=09:30; value.state=now; value.state>='now'",
        "value.at>'10:00'",
    );
}

#[test]
fn a_time_that_is_understood_only_in_part_is_refused() {
    let searches = "value.at>2027-01-03 8; value.at>2027-01-03 25:00; at>2027-01-03 8:00 CET; value.at=2027-01-03 8.00;
        value.at>2027-01-03 8:00 (cest); value.at>8:00 Europe/Berlin; value.at>2027-01-03 20:00 PM; value.at>now-48;
        value.at>now - 48; value.at>now()-1h; value.at>3d; value.at>2027-01-03 8:00 +1";
    for search in searches.split(';') {
        assert!(Filter::parse(search).is_err(), "{search}");
    }
}

#[test]
fn a_name_with_a_blank_is_put_in_quotes() {
    assert_selects(
        |search| matches_value(search, br#"{"first name":"Ann","a":[{"b: c":7}]}"#),
        r#"value."first name"=Ann; value['first name'] = Ann; "first name"=Ann; .“first name”:an; value.a[0]["b: c"]>6;
        a."b: c"=7; header."trace.id"=abc; header["trace.id"]:"#,
        r#"value."first name"=Bob; value."last name":; "first name"!=Ann"#,
    );
    let filter = Filter::parse("value['first name']=Ann").unwrap();
    assert_eq!(Vec::from_iter(filter.reading()), [r#"Read as: value."first name" is "Ann"."#]);
}

#[test]
fn a_part_that_cannot_be_decoded_neither_matches_nor_differs() {
    let avro = b"\0\0\0\0\x07\x08Oslo";
    for search in
        ["value.a!=NEW", "value.a=NEW", "NOT bergen", "07", "value>a", "value.a: order", "key=a OR a=1"]
    {
        assert_eq!(verdict(search, avro).map_err(|undecoded| undecoded.side), Err(Side::Value), "{search}");
    }
    assert_selects(
        |search| matches_value(search, avro),
        "order; value.a=1 OR key:17; value:",
        "value.a=1 key=a",
    );
    assert!(verdict("value.a!=NEW", b"\x1f\x8b\0\0\0").is_err());
    assert_eq!(verdict("bergen", b"\x1f\x8b\0\0\0"), Ok(false));
}

#[test]
fn a_period_has_its_start_but_not_its_end() {
    let period = Period::new(Some(5), Some(7)).unwrap().unwrap();
    assert_eq!([4, 5, 6, 7].map(|time_ms| period.contains(time_ms)), [false, true, true, false]);
    assert!(!Period::new(None, Some(7)).unwrap().unwrap().contains(-1));
    assert!(Period::new(Some(7), Some(7)).is_err());
}
