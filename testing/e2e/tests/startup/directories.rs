//! Slips that would start a member on an empty directory, while its data is elsewhere.

use e2e::Member;
use harness::poll::DEADLINE;

#[test]
fn data_directory_with_a_carriage_return_is_not_created() {
    let mut member = Member::started("stray", harness::oxetcd().unwrap().join("etcd"), &[]);
    member.terminate();
    member.options.data_dir.as_mut_os_string().push("\r");

    assert_eq!(member.start_and_fail(DEADLINE), 1);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains("holds no member"), "{log}");
    assert!(!member.options.data_dir.exists());
}

#[test]
fn debian_unit_requires_the_mounts_of_its_data_directory() {
    let path = harness::workspace_folder().join("packaging/etcd.service");
    let text = std::fs::read_to_string(path).unwrap();
    let (unit, service) = text.split_once("[Service]").unwrap();

    let data_dir = service.lines().find_map(|it| it.strip_prefix("Environment=ETCD_DATA_DIR="));
    let required = unit.lines().find_map(|it| it.strip_prefix("RequiresMountsFor="));
    assert_eq!(required, Some(data_dir.unwrap()));
}
