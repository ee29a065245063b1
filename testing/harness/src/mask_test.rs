//! Tests of output masking.

use super::*;

fn masked(text: &str, requested: &[Mask]) -> String {
    Masks::default().apply(text, requested)
}

#[test]
fn ids_keep_their_identity() {
    let text = "82039f3eee02bfb3, 9368506742490709939 and 3fb3a20b760e3216; 4294967295 deadbeef";
    assert_eq!(masked(text, &[]), "<id 1>, <id 1> and <id 2>; 4294967295 deadbeef");
    let mut masks = Masks::default();
    masks.apply("3fb3a20b760e3216", &[]);
    assert_eq!(masks.apply("82039f3eee02bfb3 3fb3a20b760e3216", &[]), "<id 2> <id 1>");
    assert_eq!(masked("endpoints://0xc00038c1e0/127", &[]), "endpoints://<pointer>/127");
}

#[test]
fn an_id_that_is_valid_in_both_bases_keeps_its_identity() {
    for id in [0x8203_9135_5502_1473_u64, 8_203_913_555_021_473, 820_391_355_502_147] {
        for text in [format!("{id:x} {id}"), format!("{id} {id:x}")] {
            assert_eq!(masked(&format!("{text} 3fb3a20b760e3216"), &[]), "<id 1> <id 1> <id 2>");
        }
    }
}

#[test]
fn ids_in_base64_lock_keys_are_masked() {
    let text = "{\"key\":\"bDEvM2ZiM2EyMGI3NjBlMzIxNg==\",\"lease\":4590190615329649174}";
    assert_eq!(masked(text, &[]), "{\"key\":\"base64(l1/<id 1>)\",\"lease\":<id 1>}");
}

#[test]
fn table_widths_are_normalized() {
    let text =
        "+----+------------+\n|    ENDPOINT     |   TOOK    |\n+-+-+\n| a |  2ms |\n+--+--+\nx";
    assert_eq!(masked(text, &[]), "+\n| ENDPOINT | TOOK |\n+\n| a | <masked> |\n+\nx");
    let text = "| HASH |\n| 123 |";
    assert_eq!(masked(text, &[]), text);
    assert_eq!(masked(text, &[Mask::Hash]), "| HASH |\n| <masked> |");
}

#[test]
fn fields_are_masked_by_name() {
    let text = "{\"version\":\"3.5.16\",\"dbSize\":20480,\"raftTerm\":2,\"kv\":{\"version\":3}}";
    let expected =
        "{\"version\":<masked>,\"dbSize\":<masked>,\"raftTerm\":2,\"kv\":{\"version\":3}}";
    assert_eq!(masked(text, &[]), expected);
    let text = "\"Version\" : \"3.5.16\"\n\"DBSize\" : 20480\n\"Version\" : 2\n\"Key\" : \"a\"\n";
    let expected =
        "\"Version\" : <masked>\n\"DBSize\" : <masked>\n\"Version\" : 2\n\"Key\" : \"a\"\n";
    assert_eq!(masked(text, &[]), expected);
}

#[test]
fn phrases_and_comma_separated_lines_are_masked() {
    assert_eq!(masked("took = 1.2ms\n", &[]), "took = <masked>\n");
    assert_eq!(
        masked("lease x granted with TTL(60s), remaining(59s)", &[Mask::Ttl]),
        "lease x granted with TTL(60s), remaining(<masked>)"
    );
    let status = "a:1, 8, 3.5.16, 20 kB, true, false, 2, 6, 6, ";
    let expected = "a:1, 8, <masked>, <masked>, true, false, 2, <masked>, <masked>, ";
    assert_eq!(masked(status, &[Mask::Status]), expected);
    assert_eq!(masked("a, 535221974", &[Mask::Hash]), "a, <masked>");
    let line = "{\"ts\":\"2026-11-24T02:50:18.779112Z\"} 2026-11-24T02:50:18Z\tinfo";
    assert_eq!(masked(line, &[]), "{\"ts\":<masked>} <time>\tinfo");
}

#[test]
fn members_and_lines_are_sorted() {
    let masked = |text: &str| masked(text, &[Mask::Members]);
    assert_eq!(masked("b, started\na, unstarted"), "a, unstarted\nb, started");
    let text = "{\"members\":[{\"ID\":2},{\"ID\":1}],\"x\":[{\"b\":1},{\"a\":1}]}";
    let expected = "{\"members\":[{\"ID\":1},{\"ID\":2}],\"x\":[{\"b\":1},{\"a\":1}]}";
    assert_eq!(masked(text), expected);
    let advice = "ETCD_INITIAL_CLUSTER=\"m2=b,m1=a\"";
    assert_eq!(masked(advice), "ETCD_INITIAL_CLUSTER=\"m1=a,m2=b\"");
    assert_eq!(Masks::default().apply("b\na\n", &[Mask::Unordered]), "\na\nb");
}

#[test]
fn output_of_3_7_is_masked() {
    let text = "┌───┬──────┐\n│ A │ TOOK │\n├───┼──────┤\n│ a │  2ms │\n└───┴──────┘";
    assert_eq!(masked(text, &[]), "┌\n│ A │ TOOK │\n├\n│ a │ <masked> │\n└");
    assert_eq!(masked("member[a]. took 1.5ms\n", &[]), "member[a]. took <masked>\n");
    assert_eq!(masked("a, 123, 60", &[Mask::Hash]), "a, <masked>, 60");
    let text = "a, 1, 3.7.1, 3.7.0, 20 kB, 16 kB, 20%, 2.1 GB, true, false, 2, 4, 4, , , false";
    let expected = "a, 1, ?, 3.7.0, ?, ?, ?, 2.1 GB, true, false, 2, ?, ?, , , false";
    assert_eq!(masked(text, &[Mask::Status]), expected.replace('?', "<masked>"));
}
