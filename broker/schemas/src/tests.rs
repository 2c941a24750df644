use crate::source::{Language, Reference};
use crate::{Encoder, Result, Source, Target};
use ottla_decode::{Decoder, Formats, SchemaId, Side, hex, json};
use proptest::prelude::*;
use std::sync::Arc;

const ID: SchemaId = SchemaId::Number(1);

struct Codec {
    encoder: Encoder,
    decoder: Decoder,
}

impl Codec {
    fn of(source: Source, message: Option<&str>) -> Self {
        let mut decoder = Decoder::new(Formats::default(), true, 1 << 20);
        decoder.insert(Side::Value, ID, Ok(Arc::new(source.compile().unwrap())));
        let target = Target { source, id: Some(ID), message: message.map(str::to_owned) };
        Self { encoder: Encoder::new(&target).unwrap(), decoder }
    }

    fn avro(schema: &str) -> Self {
        Self::of(source(Language::Avro, schema), None)
    }

    fn protobuf(fields: &str) -> Self {
        let google = "any duration field_mask struct timestamp wrappers"
            .split(' ')
            .map(|name| format!("google/protobuf/{name}"));
        let others = ["google/type/money", "confluent/type/decimal", "rules/unknown"].map(str::to_owned);
        let imports = String::from_iter(google.chain(others).map(|path| format!("import '{path}.proto';")));
        let text =
            format!("syntax = 'proto3'; package google.protobuf.test; {imports} message M {{ {fields} }}");
        Self::of(source(Language::Protobuf, &text), None)
    }

    /// The hex digits after the id.
    fn write(&self, json: &str) -> Result<String> {
        Ok(hex::format(&self.encoder.encode(json)?.bytes[5..])[2..].to_owned())
    }

    fn read(&self, digits: &str, path: &str) -> String {
        let bytes = [ID.to_bytes(), hex::parse(digits).unwrap()].concat();
        let path = Vec::from_iter(path.split_terminator('.').map(str::to_owned));
        let decoded = self.decoder.part(Side::Value, &bytes, std::iter::empty()).decode_field(&path);
        assert!(decoded.failure().is_some() || json::validate(&decoded.text()).is_ok(), "{digits}");
        decoded.to_json()
    }

    fn again(&self, json: &str) -> String {
        self.read(&self.write(json).unwrap(), "")
    }
}

fn source(language: Language, text: &str) -> Source {
    Source { language, text: text.to_owned(), references: Vec::new() }
}

fn logical(stored: &str, name: &str) -> String {
    format!(r#"{{"type":"{stored}","logicalType":"{name}","name":"N","size":4,"precision":5,"scale":2}}"#)
}

const ROW: &str = r#"{"type":"record","name":"Row","namespace":"my-db.public","doc":null,"fields":[
    {"name":"a","type":["null","string"],"default":"wrong branch"},
    {"name":"b","type":{"type":"array","items":"Row"},"default":[]},
    {"name":"c","type":["null",{"type":"map","values":["double","boolean"]}]},
    {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":1},"default":"\u00ff"}]}"#;

#[test]
fn avro_has_the_bytes_of_its_specification() {
    for (schema, json, digits) in [
        (r#""long""#.to_owned(), "-9223372036854775808", "ffffffffffffffffff01"),
        (r#""float""#.to_owned(), r#""-Infinity""#, "000080ff"),
        (r#""bytes""#.to_owned(), r#""0x0102""#, "0102"),
        (r#"["int","long"]"#.to_owned(), r#"{"long":1}"#, "0202"),
        (logical("fixed", "decimal"), "-0.01", "ffffffff"),
        (logical("bytes", "decimal"), "1.28", "040080"),
        (logical("bytes", "big-decimal"), "5e3", "06020505"),
        (logical("int", "time-millis"), r#""00:00:00.001""#, "02"),
        (r#"/* "a */ {"type":"error","name":"E","doc":"\"//","fields":[]} // b"#.to_owned(), "{}", ""),
        (logical("long", "local-timestamp-nanos"), r#""1969-12-31T23:59:59.999999999""#, "01"),
        (logical("long", "timestamp-millis"), "9223372036854775807", "feffffffffffffffff01"),
    ] {
        let codec = Codec::avro(&schema);
        assert_eq!(codec.write(json).as_deref(), Ok(digits));
        assert_eq!(codec.read(digits, ""), json);
    }
    let with_block_sizes = "03 04 0204 02 06 00";
    assert_eq!(Codec::avro(r#"{"type":"array","items":"int"}"#).read(with_block_sizes, ""), "[1,2,3]");
}

#[test]
fn avro_takes_defaults_and_both_forms_of_a_union() {
    let codec = Codec::avro(ROW);
    assert_eq!(codec.again("{}"), r#"{"a":"wrong branch","b":[],"c":null,"d":-0.1}"#);
    let shown = codec.again(r#"{"a":{"string":"x"},"c":{"map":true},"d":"7"}"#);
    assert_eq!(shown, r#"{"a":"x","b":[],"c":{"map":{"boolean":true}},"d":7.0}"#);
    assert_eq!(codec.again(&shown), shown);
    assert_eq!(Codec::avro(r#""string""#).again("order-17"), r#""order-17""#);
}

#[test]
fn what_would_be_lost_or_guessed_is_refused() {
    let required = source(Language::Protobuf, "message M { required int32 a = 1; }");
    for (codec, json, reason) in [
        (Codec::avro(r#""int""#), "2147483648", "an int"),
        (Codec::avro(r#""float""#), "1e39", "a float"),
        (Codec::avro(r#"["int","long"]"#), "1", "several types fit"),
        (Codec::avro(&logical("bytes", "decimal")), "0.001", "2 of them after the point"),
        (Codec::avro(&logical("bytes", "decimal")), "1000", "at most 5 digits"),
        (Codec::avro(&logical("bytes", "decimal")), r#""1e999999999""#, "a decimal"),
        (Codec::avro(&logical("int", "date")), r#""2026-01-01T10:00""#, "whole days"),
        (Codec::avro(ROW), r#"{"b":[{"e":1}]}"#, r#"b: 0: the schema has no field "e""#),
        (Codec::avro(ROW), r#"{"a":"x","a":"y"}"#, "twice"),
        (Codec::avro(&ROW.replace("[]}", "[{},{}]}")), "{}", "no usable default"),
        (Codec::protobuf("int32 a_b = 1;"), r#"{"a_b":1,"aB":2}"#, "twice"),
        (Codec::protobuf("int64 a = 1;"), r#"{"a":9007199254740993.5}"#, "a: expected an integer"),
        (Codec::avro(&logical("int", "time-millis")), "86400000", "whole millis"),
        (Codec::avro(&logical("string", "uuid")), r#""nope""#, "a UUID"),
        (Codec::protobuf("UInt64Value a = 1;"), r#"{"a":18446744073709551616}"#, "too large"),
        (Codec::protobuf("int32 a = 1;"), r#"{"a":1.0000000000000000001}"#, "an integer"),
        (Codec::protobuf("float a = 1;"), r#"{"a":1e39}"#, "a float"),
        (Codec::protobuf("Duration a = 1;"), r#"{"a":"0.0000000001s"}"#, "whole nanoseconds"),
        (Codec::protobuf("int32 a_b = 1;"), r#"{"a_b":0,"aB":2}"#, "twice"),
        (Codec::protobuf("bool a = 1;"), r#"{"a":"0"}"#, "a: invalid type"),
        (Codec::of(required, None), "{}", "required"),
    ] {
        let error = codec.write(json).unwrap_err();
        assert!(error.contains(reason), "{json}: {error}");
    }
}

const WELL_KNOWN: &str = "Any a = 1; Duration b = 2; FieldMask c = 3; Struct d = 4; Int64Value e = 5;
    google.type.Money f = 6 [(rules.money) = {positive: true}]; confluent.type.Decimal g = 7; Timestamp h = 8;";
const WELL_KNOWN_JSON: &str = concat!(
    r#"{"a":{"@type":"type.googleapis.com/google.protobuf.test.M","b":"10s"},"b":"-0.5s","c":"a.bC,d","#,
    r#""d":{"x":[null,1.5,"y",{}]},"e":0,"f":{"currency_code":"EUR","units":0,"nanos":5},"#,
    r#""g":12345678901234567890.10,"h":"9999-12-31T23:59:59Z"}"#
);

#[test]
fn protobuf_shows_well_known_types_as_the_library_reads_them() {
    assert_eq!(Codec::protobuf(WELL_KNOWN).again(WELL_KNOWN_JSON), WELL_KNOWN_JSON);
}

#[test]
fn every_built_in_import_compiles() {
    let names = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng money month \
                 phone_number postal_address quaternion timeofday";
    let imports =
        String::from_iter(names.split(' ').map(|name| format!("import 'google/type/{name}.proto';")));
    let codec = Codec::of(
        source(Language::Protobuf, &format!("{imports} message M {{ optional google.type.Month a = 1; }}")),
        None,
    );
    assert_eq!(codec.write(r#"{"a":"DECEMBER"}"#).unwrap(), "00080c");
}

#[test]
fn confluents_types_are_built_in() {
    let text = "syntax = 'proto3'; import 'confluent/type/variant.proto'; import 'confluent/type/decimal.proto';
        import 'confluent/types/decimal.proto'; message M { confluent.type.Variant a = 1; confluent.type.Decimal b = 2; }";
    let codec = Codec::of(source(Language::Protobuf, text), None);
    let json = r#"{"a":{"metadata":"AQ==","value":"AA=="},"b":7}"#;
    assert_eq!(codec.write(json).unwrap(), "000a060a010112010012030a0107");
    assert_eq!(codec.again(json), json);
}

#[test]
fn a_schema_with_only_a_public_import_stands_for_that_file() {
    let mut wrapper = source(Language::Protobuf, "import public 'shop.proto';");
    assert!(wrapper.compile().unwrap_err().contains("lacks its import shop.proto"));
    let text = "message A {} message B { optional int32 b = 1; }".to_owned();
    wrapper.add(Reference { name: "shop.proto".to_owned(), text }).unwrap();
    let codec = Codec::of(wrapper, Some("B"));
    assert_eq!(codec.write(r#"{"b":7}"#).unwrap(), "02020807");
    assert_eq!(codec.read("02020807", ""), r#"{"b":7}"#);
}

#[test]
fn a_type_is_visible_through_a_chain_of_public_imports() {
    let mut main = source(Language::Protobuf, "import 'a'; message M { optional C c = 1; }");
    for (name, text) in [("a", "import public 'b';"), ("b", "import public 'c';"), ("c", "message C {}")] {
        main.add(Reference { name: name.to_owned(), text: text.to_owned() }).unwrap();
    }
    assert_eq!(Codec::of(main, None).write(r#"{"c":{}}"#).unwrap(), "000a00");
}

#[test]
fn a_name_of_the_schema_always_means_its_own_field() {
    let codec = Codec::protobuf("int32 a = 1 [json_name = 'b']; int32 b = 2 [json_name = 'c'];");
    assert_eq!([r#"{"b":7}"#, r#"{"c":7}"#].map(|json| codec.write(json).unwrap()), ["001007"; 2]);
}

#[test]
fn a_mistake_in_a_proto_file_has_its_line() {
    for (text, reason) in [
        ("message A {\r\n int32 a = 1; }", "line 2: expected optional, required or repeated"),
        ("message A {\n option deprecated = true\n optional int32 a = 1; }", "line 3: expected ';'"),
        ("message A { reserved 2\n optional int32 a = 1; }", "line 2: expected ';'"),
        ("message A { optional int32 a = 1 [(b) = {", "line 1: expected a closing bracket"),
        ("message A { optional int32 a = 4294967297; }", "expected an integer"),
        ("\n/* message A {}", "line 2: expected a declaration"),
        ("import 'a.proto;\n", "line 1: expected a string"),
        ("edition = '2023'; option features.field_presence = NONE;", "expected EXPLICIT or IMPLICIT"),
        ("edition = '2099';", r#"the edition "2099" is not supported"#),
    ] {
        let error = source(Language::Protobuf, text).compile().unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

/// A broker looks for the imports of a file in its own process.
#[test]
fn no_text_makes_the_search_for_imports_panic() {
    proptest!(|(text in r#"(import|public|['"\\/*\n; é0-9xu]|\\[xu]){0,30}"#)| {
        crate::protobuf::imports(&text);
    });
}

#[test]
fn protobuf_merges_repetitions_and_shows_unknown_fields() {
    let codec = Codec::protobuf("repeated int32 a = 1; M b = 2; oneof o { int32 c = 3; int32 d = 4; }");
    let shown = codec.read("00 2001 0801 12020807 0a020203 1802 12020808 4a0141", "");
    assert_eq!(shown, r#"{"a":[1,2,3],"b":{"a":[7,8]},"c":2,"9":["A"]}"#);
}

#[test]
fn a_nested_message_is_found_with_either_numbering_of_maps() {
    let text = "message A { map<int32, int32> m = 1; message B { optional bool b = 1; } }";
    let codec = Codec::of(source(Language::Protobuf, text), Some("B"));
    assert_eq!(codec.write(r#"{"b":true}"#).unwrap(), "0400000801");
    assert_eq!(["040002 0801", "040000 0801"].map(|digits| codec.read(digits, "")), [r#"{"b":true}"#; 2]);
}

/// Confluent's registry prints a map like this if it was registered as a descriptor.
#[test]
fn a_map_can_be_spelled_out() {
    let fields =
        "repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    assert_eq!(Codec::protobuf(fields).again(r#"{"a":{"x":0}}"#), r#"{"a":{"x":0}}"#);
}

#[test]
fn a_field_is_decoded_without_the_others() {
    for codec in [Codec::avro(ROW), Codec::protobuf("string a = 1; repeated M b = 2;")] {
        let digits = codec.write(r#"{"a":"x","b":[{"a":"y"},{"a":"z"}]}"#).unwrap();
        assert_eq!(
            ["b.a", "b.1.a"].map(|path| codec.read(&digits, path)),
            [r#"{"b":[{"a":"y"},{"a":"z"}]}"#; 2]
        );
    }
}

#[test]
fn a_json_schema_finds_its_references_under_any_id() {
    for id in ["", r#""$id":"https://shop.example/v1/order.json","#] {
        let mut source = source(Language::Json, &format!(r#"{{{id}"items":{{"$ref":"item.json"}}}}"#));
        source
            .add(Reference { name: "item.json".to_owned(), text: r#"{"type":"integer"}"#.to_owned() })
            .unwrap();
        let codec = Codec::of(source, None);
        assert_eq!(codec.again("[1, 2]"), "[1, 2]");
        assert!(codec.write("[true]").unwrap_err().contains("integer"));
    }
}

#[test]
fn a_damaged_record_gives_valid_json_or_a_reason() {
    let row = r#"{"b":[{"c":{"x":1.5,"y":true}},{"b":[{}]}]}"#;
    for (codec, json) in [(Codec::avro(ROW), row), (Codec::protobuf(WELL_KNOWN), WELL_KNOWN_JSON)] {
        let intact = hex::parse(&codec.write(json).unwrap()).unwrap();
        let damages = prop::collection::vec((0..intact.len(), any::<u8>()), 1..4);
        proptest!(ProptestConfig::with_cases(5000), |(damages in damages)| {
            let mut bytes = intact.clone();
            damages.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            codec.read(&hex::format(&bytes), "");
            codec.read(&hex::format(&bytes), "d");
        });
    }
}

#[test]
fn protobuf_of_kafkajs_has_no_indexes() {
    let codec = Codec::protobuf("string name = 1;");
    assert_eq!(
        ["0a084a6f686e20446f65", ""].map(|digits| codec.read(digits, "")),
        [r#"{"name":"John Doe"}"#, r#"{"name":""}"#]
    );
}

#[test]
fn maps_are_written_in_one_order_and_lists_in_their_own() {
    let codec = Codec::protobuf("map<string, int32> a = 1; repeated M b = 2;");
    let json = r#"{"a":{},"b":[{"a":{"a":1,"b":2,"c":3,"d":4,"e":5,"f":6},"b":[]},{"a":{},"b":[]}]}"#;
    assert_eq!(codec.again(json), json);
}

#[test]
fn a_price_is_a_multiple_of_a_cent() {
    let schema = r#"{"items":{"oneOf":[{"type":"null"},{"type":"number","multipleOf":0.01,"maximum":20}]}}"#;
    let codec = Codec::of(source(Language::Json, schema), None);
    assert_eq!(
        ["[19.99,0.07]", "[19.99,0.075]", "[20.01]"].map(|json| codec.write(json).is_ok()),
        [true, false, false]
    );
}

#[test]
fn numbers_stay_exact_within_any() {
    let codec = Codec::protobuf("Any a = 1; repeated int64 b = 2; repeated float c = 3;");
    let around = |fields| format!(r#"{{"a":{{"@type":"x/google.protobuf.test.M",{fields}}},"b":[],"c":[]}}"#);
    let shown = codec.again(&around(r#""b":[9007199254740993.0,"1e3",0],"c":["NaN",0.1]"#));
    assert_eq!(shown, around(r#""b":[9007199254740993,1000,0],"c":["NaN",0.1]"#));
    assert!(codec.write(&around(r#""c":["1e39"]"#)).unwrap_err().contains("a float"));
}
