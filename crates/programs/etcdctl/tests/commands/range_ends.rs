//! A stray word does not end a range.

use crate::fixture::{Member, run};
use crate::running::program;
use crate::undo::script;

#[test]
fn stray_word_deletes_and_opens_nothing_without_range() {
    let member = Member::oxetcd();
    let command = |line: &str| member.command(&program("etcdctl"), line);
    script(&member, "put /registry/s secret; put other 1; role add r");

    for range in ["/app/a copy", "/app/a –prefix", "/app/ true", "app prefix", "app ||"] {
        for line in [format!("del {range}"), format!("role grant-permission r read {range}")] {
            let refused = run(command(&line));
            assert!(refused.code == 128 && refused.err().contains("add --range"), "{line}");
        }
        let refused = harness::finish_with_input(command("txn"), format!("\ndel {range}\n\n\n"));
        assert_eq!(refused.code, 3, "{range}: {}", refused.err());
    }
    assert_eq!(member.ok("get ! --from-key --print-value-only"), "secret\n1\n");
    assert_eq!(member.ok("role get r"), "Role r\nKV Read:\nKV Write:\n");

    for range in ["/a /b", "/ 0", "/app/ prefix --range"] {
        member.ok(&format!("role grant-permission r read {range}"));
    }
    member.ok("role revoke-permission r /app/ prefix");
    assert_eq!(member.ok("del /app/a copy --range"), "1\n");
}
