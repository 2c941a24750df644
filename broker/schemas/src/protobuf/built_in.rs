//! The imports that Confluent's registry knows, and that serializers therefore do not register.

/// Numbers the members from `first`.
fn declare(heading: &str, first: usize, members: &str) -> String {
    let numbered = members.split(',').zip(first..).map(|(member, number)| format!("{member} = {number};"));
    format!("{heading} {{ {} }}", String::from_iter(numbered))
}

fn message(name: &str, fields: &str) -> String {
    declare(&format!("message {name}"), 1, fields)
}

fn symbols(name: &str, symbols: &str) -> String {
    declare(&format!("enum {name}"), 0, symbols)
}

fn import(name: &str) -> String {
    format!("import \"google/protobuf/{name}.proto\";")
}

pub(super) fn text(path: &str) -> Option<String> {
    let (package, declarations) = match path.strip_suffix(".proto")? {
        "confluent/meta" => ("confluent", String::new()),
        "confluent/types/decimal" => {
            ("confluent.type", "import public 'confluent/type/decimal.proto';".to_owned())
        }
        "confluent/type/variant" => ("confluent.type", message("Variant", "bytes metadata, bytes value")),
        "confluent/type/decimal" => {
            ("confluent.type", message("Decimal", "bytes value, uint32 precision, int32 scale"))
        }
        other => ("google.type", google_type(other.strip_prefix("google/type/")?)?),
    };
    Some(format!("syntax = \"proto3\"; package {package}; {declarations}"))
}

fn google_type(name: &str) -> Option<String> {
    const DATE: &str = "int32 year, int32 month, int32 day";
    const TIME: &str = "int32 hours, int32 minutes, int32 seconds, int32 nanos";
    Some(match name {
        "calendar_period" => symbols(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED, DAY, WEEK, FORTNIGHT, MONTH, QUARTER, HALF, YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message("Color", "float red, float green, float blue, google.protobuf.FloatValue alpha")
        }
        "date" => message("Date", DATE),
        "datetime" => {
            let fields = format!("{DATE}, {TIME}, google.protobuf.Duration utc_offset, TimeZone time_zone");
            import("duration")
                + &message("DateTime", &fields)
                + &message("TimeZone", "string id, string version")
        }
        "dayofweek" => symbols(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED, MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY, SATURDAY, SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => message("Expr", "string expression, string title, string description, string location"),
        "fraction" => message("Fraction", "int64 numerator, int64 denominator"),
        "interval" => {
            let fields = "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time";
            import("timestamp") + &message("Interval", fields)
        }
        "latlng" => message("LatLng", "double latitude, double longitude"),
        "money" => message("Money", "string currency_code, int64 units, int32 nanos"),
        "month" => symbols(
            "Month",
            "MONTH_UNSPECIFIED, JANUARY, FEBRUARY, MARCH, APRIL, MAY, JUNE, JULY, AUGUST, SEPTEMBER, OCTOBER, \
             NOVEMBER, DECEMBER",
        ),
        "phone_number" => {
            let fields = "optional string e164_number, ShortCode short_code, string extension";
            message("PhoneNumber", fields) + &message("ShortCode", "string region_code, string number")
        }
        "postal_address" => message(
            "PostalAddress",
            "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, \
             string administrative_area, string locality, string sublocality, repeated string address_lines, \
             repeated string recipients, string organization",
        ),
        "quaternion" => message("Quaternion", "double x, double y, double z, double w"),
        "timeofday" => message("TimeOfDay", TIME),
        _ => return None,
    })
}
