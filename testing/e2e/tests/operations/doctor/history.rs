//! `history` against both servers.

use e2e::{Member, runtime};
use std::path::PathBuf;

use super::{connect, go, json, oxetcd, succeed};
use crate::operations::console::{pod, secret};

const LIVES: &str = "\
revision 2: created, version 1, 3 B
  | a
  | b

revision 3: updated, version 2, 6 B
  | a
  - b
  + \\x1b[2J

revision 5: deleted

revision 6: created, version 1, 1 B
  | c

revision 7: deleted
";

fn history_has_every_life_of_a_key(program: PathBuf) {
    let member = Member::started("history", program, &[]);
    let endpoint = &member.endpoint();
    assert_eq!(succeed(endpoint, "history k"), "k has no revisions.\n");
    for line in ["put k a\nb", "put k a\n\x1b[2J", "put other 1", "del k", "put k c", "del k"] {
        succeed(endpoint, line);
    }
    assert_eq!(harness::without_times(&succeed(endpoint, "history k")), LIVES);

    succeed(endpoint, "compaction --physical 4");
    let history = json(endpoint, "history k");
    let revisions = history["revisions"].as_array().unwrap().iter().map(|it| &it["revision"]);
    assert_eq!(revisions.collect::<Vec<_>>(), [3, 5, 6, 7]);
    assert_eq!(history["compact_revision"], 4);
    assert_eq!(json(endpoint, "history other")["revisions"].as_array().unwrap().len(), 1);

    runtime().block_on(async {
        let client = connect(endpoint).await;
        let text = |middle| format!("{0}{middle}{0}", "x".repeat(750_000)).into_bytes();
        for value in [text("old"), text("new"), vec![0x9b; 1_500_000]] {
            client.put("large", value).await.unwrap();
        }
    });
    let text = succeed(endpoint, "history large");
    assert!(text.len() < 4000 && text.contains("xoldx") && text.contains("xnewx"), "{text}");
    assert!(text.contains("| 00000000  9b 9b ") && text.contains("(1,499,936 more"), "{text}");
}

#[test]
fn history_on_oxetcd() {
    history_has_every_life_of_a_key(oxetcd());
}

#[test]
fn history_on_go() {
    history_has_every_life_of_a_key(go());
}

#[test]
fn kubernetes_objects_are_compared_by_field_and_secrets_are_hidden() {
    let member = Member::started("objects", oxetcd(), &["--unsafe-no-fsync"]);
    let endpoint = &member.endpoint();
    runtime().block_on(async {
        let client = connect(endpoint).await;
        for version in ["one", "two"] {
            client.put("pod", pod(version)).await.unwrap();
            client.put("secret", secret(&format!("hunter-{version}"))).await.unwrap();
        }
    });
    let text = succeed(endpoint, "history pod");
    assert!(text.contains("  | kind: Pod\n  | metadata:\n  |   name: \"web\"\n"), "{text}");
    assert!(text.contains("  -     2: \"one\"\n  +     2: \"two\"\n"), "{text}");
    let text = succeed(endpoint, "history secret");
    assert!(
        text.contains("password: (hidden, 10 B, changed)") && !text.contains("hunter"),
        "{text}"
    );
    let text = succeed(endpoint, "history secret --show-secrets");
    assert!(text.contains("+   password: \"hunter-two\""), "{text}");
}
