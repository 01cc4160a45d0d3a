use super::*;

#[test]
fn decimal_integers_are_numbers_also_with_leading_zeros() {
    let cases = [
        ("0", 0),
        ("-0", 0),
        ("007", 7),
        ("-00012", -12),
        ("9223372036854775807", i64::MAX),
        ("-9223372036854775808", i64::MIN),
    ];
    for (text, value) in cases {
        let mut replica = Replica::default();
        replica.write(put("n", text)).unwrap();
        assert_eq!(number(&replica.write(increment("n", 0))), Some(value), "{text}");
        assert_eq!(replica.value("n"), Some(value.to_string()));
    }
}

#[test]
fn anything_else_is_refused_and_stays() {
    let cases = ["", "-", "+1", " 1", "1 ", "1\n", "1.0", "0x1", "1e3", "--1", "٣", "abc"];
    let too_long = ["9223372036854775808", "-9223372036854775809"];
    for text in cases.into_iter().chain(too_long) {
        let mut replica = Replica::default();
        replica.write(put("n", text)).unwrap();
        let refused = replica.write(increment("n", 1));
        assert_eq!(code(&refused), Some(ErrorCode::BadRequest), "{text:?}");
        assert_eq!((replica.value("n").as_deref(), replica.revision()), (Some(text), 2));
    }
}
