//! Packages a small C program under the three names, and checks what the archives contain.

use super::files::{output_of, write};
use super::*;
use harness::{Background, Port, Tool, poll};
use serde_json::{Value, json};
use std::net::TcpStream;
use std::process::Stdio;

const PRINTS_ITS_ARGUMENTS: &str = "#include <stdio.h>
#include <string.h>
int main(int count, char **words) {
    for (int i = 1; i < count; i++)
        puts(strcmp(words[i], \"--version\") ? words[i] : \"etcd Version: 3.7.1\");
}";

fn shell(folder: &Path, script: &str) -> String {
    output_of(Command::new("sh").args(["-ec", script]).current_dir(folder)).unwrap()
}

/// A directory with the packages in `out`, unpacked into `tar` and `deb`.
fn unpacked() -> Folder {
    let folder = Folder::new("dist-test").unwrap();
    let path = folder.path();
    write(&path.join("main.c"), PRINTS_ITS_ARGUMENTS).unwrap();
    shell(path, "umask 077; cc -g -o etcd main.c; cp etcd etcdctl; cp etcd etcdutl");
    package(path, &path.join("out")).unwrap();
    shell(path, "mkdir tar; tar -xpzf out/*.tar.gz -C tar; dpkg-deb -R out/*.deb deb");
    folder
}

#[test]
#[ignore = "needs Debian's tools"]
fn packages_have_the_paths_of_go_etcd() {
    let folder = unpacked();
    let run = |script: &str| shell(folder.path(), script);
    let architecture = Architecture::of(&folder.path().join("etcd")).unwrap().name;
    checksums::write(&folder.path().join("out")).unwrap();
    assert_eq!(run("cd out; sha256sum -c SHA256SUMS").lines().count(), 4);
    assert_eq!(run("ls tar"), format!("oxetcd-v{VERSION}-linux-{architecture}\n"));
    let top = "ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md Documentation LICENSE \
               README-etcdctl.md README-etcdutl.md README.md RUST-NOTICES.html SECURITY.md \
               THIRD-PARTY-NOTICES.txt docs etcd etcdctl etcdutl monitoring oxetcd.cdx.json\n";
    assert_eq!(run("cd tar/*; echo *"), top);
    assert_eq!(run("find tar -xtype l"), "", "dangling links");

    // No path is under /var, so dpkg itself never creates or removes a data directory.
    let listing =
        "cd deb; find * -path usr/share/doc -prune -o ! -type d -printf '%p %m\\n' | sort";
    let expected = [
        "DEBIAN/conffiles 644",
        "DEBIAN/control 644",
        "DEBIAN/postinst 755",
        "DEBIAN/postrm 755",
        "DEBIAN/preinst 755",
        "DEBIAN/prerm 755",
        "etc/default/etcd 644",
        "usr/bin/etcd 755",
        "usr/bin/etcdctl 755",
        "usr/bin/etcdutl 755",
        "usr/lib/systemd/system/etcd.service 644",
        "usr/share/bash-completion/completions/etcdctl 644",
        "usr/share/bash-completion/completions/etcdutl 644",
        "usr/share/fish/vendor_completions.d/etcdctl.fish 644",
        "usr/share/fish/vendor_completions.d/etcdutl.fish 644",
        "usr/share/oxetcd/etcd.service 644",
        "usr/share/oxetcd/monitoring/alerts.yaml 644",
        "usr/share/oxetcd/monitoring/dashboard.json 644",
        "usr/share/zsh/vendor-completions/_etcdctl 644",
        "usr/share/zsh/vendor-completions/_etcdutl 644",
    ];
    assert_eq!(run(listing).lines().collect::<Vec<_>>(), expected);
    assert_eq!(run("ls deb"), "DEBIAN\netc\nusr\n");
    assert_eq!(run("cat deb/usr/share/zsh/vendor-completions/_etcdctl"), "completion\nzsh\n");
    run("grep -qx Type=notify deb/usr/lib/systemd/system/etcd.service");
    run("for script in deb/DEBIAN/p*; do sh -n $script; done");

    let control = run("dpkg-deb --field out/*.deb");
    assert!(control.contains("Replaces: etcd-client, etcd-server\n"), "{control}");
    assert!(control.contains("libc6 (>= 2.") && !control.contains('@'), "{control}");

    assert!(run("objdump -h etcd").contains(".debug_info"));
    for program in ["tar/*/etcd", "deb/usr/bin/etcd"] {
        assert!(!run(&format!("objdump -h {program}")).contains(".debug_"), "{program}");
        assert!(run(&format!("nm {program}")).contains(" T main\n"), "{program}");
    }
}

#[test]
#[ignore = "needs Debian's tools"]
fn the_image_has_the_official_paths_and_its_own_libraries() {
    let folder = unpacked();
    let run = |script: &str| shell(folder.path(), script);
    let archive = folder.path().join(run("ls out/*.oci.tar").trim());
    let (_, config) = image::unpack(&archive, folder.path()).unwrap();
    assert_eq!(config["Cmd"][0], "/usr/local/bin/etcd");
    assert_eq!(config["WorkingDir"], "/var/lib/etcd/");
    for listing in [run("cat layout/index.json"), run("cat layout/manifest.json")] {
        assert!(listing.contains(&format!("oxetcd:{VERSION}\"")), "{listing}");
        assert!(listing.contains(&format!("3.7.1-oxetcd.{VERSION}\"")), "{listing}");
    }
    run("cd layout/blobs/sha256; for blob in *; do echo $blob $blob; done | sha256sum -c");
    assert_eq!(
        run("cd root; stat -c '%n %a' usr/local/bin/* var/etcd var/lib/etcd tmp"),
        "usr/local/bin/etcd 755\nusr/local/bin/etcdctl 755\nusr/local/bin/etcdutl 755\n\
         var/etcd 755\nvar/lib/etcd 755\ntmp 1777\n"
    );
    run("for library in $(ldd etcd | grep -o '/[^ ]*'); do cmp $library root$library; done");
    run("grep -q 'BEGIN CERTIFICATE' root/etc/ssl/certs/ca-certificates.crt");
}

#[test]
fn a_missing_program_is_named_and_leaves_no_package() {
    let folder = Folder::new("dist-test").unwrap();
    let output = folder.path().join("out");
    let error = package(folder.path(), &output).unwrap_err().to_string();
    assert!(error.contains(&folder.path().join("etcd").display().to_string()), "{error}");
    assert!(!output.exists());
}

#[test]
#[ignore = "needs Debian's tools and Syft"]
fn every_package_has_notices_and_components_that_a_scanner_finds() {
    let folder = unpacked();
    let run = |script: &str| shell(folder.path(), script);
    let archive = run("ls out/*.oci.tar");
    image::unpack(&folder.path().join(archive.trim()), folder.path()).unwrap();
    for documents in ["tar/*", "deb/usr/share/doc/oxetcd", "root/usr/share/doc/oxetcd"] {
        run(&format!("cmp out/*.cdx.json {documents}/oxetcd.cdx.json"));
        run(&format!("ls {documents}/LICENSE {documents}/RUST-NOTICES.html"));
        let notices = run(&format!("cat {documents}/THIRD-PARTY-NOTICES.txt"));
        for expected in ["Tokio Contributors", ": aws-lc/LICENSE\n", ": NOTICE.txt\n"] {
            assert!(notices.contains(expected), "{documents} lacks {expected}");
        }
    }

    let program = harness::conda_program("syft=1.44.0", "syft").unwrap();
    let syft = |arguments: &str| {
        run(&format!("SYFT_CHECK_FOR_APP_UPDATE=false {program:?} --output=purls {arguments}"))
    };
    let listed = syft("convert out/*.cdx.json");
    assert!(listed.contains("pkg:cargo/rustls@"), "{listed}");
    for absent in ["raft", "serde_derive", "loona-hpack"] {
        assert!(!listed.contains(&format!("/{absent}@")), "{absent}");
    }

    let in_image = syft(&format!("scan oci-archive:{archive}"));
    for found in [&syft("scan dir:tar"), &syft("scan dir:deb"), &in_image] {
        assert_eq!(listed.lines().find(|url| !found.contains(url)), None);
    }
    for name in ["libc6", "libgcc-s1", "ca-certificates"] {
        assert!(in_image.contains(&format!("pkg:deb/debian/{name}@")), "{in_image}");
    }
}

fn start_registry(folder: &Path, address: &str) -> Background {
    let config = json!({
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": folder.join("registry")}},
        "http": {"addr": address},
    });
    write(&folder.join("registry.yaml"), &config.to_string()).unwrap();
    let mut command = Tool::find("docker-registry", "docker-registry").unwrap().command(None);
    command.args(["serve", "registry.yaml"]).current_dir(folder);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let registry = Background(command.spawn().unwrap());
    poll::until("the registry listens", || TcpStream::connect(address));
    registry
}

#[test]
#[ignore = "needs Debian's tools, a registry, skopeo and Helm"]
fn the_pushed_chart_names_one_image_for_both_architectures() {
    let folder = unpacked();
    let run = |script: &str| shell(folder.path(), script);
    let packages = folder.path().join("out");
    // One archive stands in for both, so that the test needs no cross compiler.
    run("mv out/*.oci.tar image.tar");
    for Architecture { name, .. } in Architecture::ALL {
        run(&format!("cp image.tar out/oxetcd-v{VERSION}-linux-{name}.oci.tar"));
    }
    checksums::write(&packages).unwrap();
    let port = Port::take().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let _registry = start_registry(folder.path(), &address);

    let repository = push::Repository::parse(&format!("{address}/Owner/oxetcd")).unwrap();
    let digest = push::push(&packages, &repository).unwrap();

    let image = format!("{address}/owner/oxetcd");
    let inspect = |reference: &str| {
        let mut skopeo = Tool::find("skopeo", "skopeo").unwrap().command(None);
        skopeo.args(["inspect", "--raw", "--tls-verify=false"]);
        let text = output_of(skopeo.arg(format!("docker://{image}{reference}"))).unwrap();
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let index = inspect(&format!(":{VERSION}"));
    assert_eq!(index, inspect(&format!("@{digest}")));
    assert_eq!(index["manifests"][0]["platform"]["architecture"], "amd64");
    assert_eq!(index["manifests"][1]["platform"]["architecture"], "arm64");

    let chart = inspect(&format!("/charts/oxetcd:{VERSION}"));
    let hash = chart["layers"][0]["digest"].as_str().unwrap().trim_start_matches("sha256:");
    run(&format!("grep -Fx '{hash}  {}' out/SHA256SUMS", chart_file()));
    let values = run("tar -xzOf out/*.tgz oxetcd/values.yaml");
    assert!(values.contains(&format!("image:\n  repository: \"{image}\"\n")), "{values}");

    // A changed file must not get a new checksum.
    run("truncate --size=1 out/*.deb");
    let error = push::push(&packages, &repository).unwrap_err();
    assert!(error.to_string().contains("SHA256SUMS"), "{error}");
}

#[test]
fn glibc_versions_are_compared_as_numbers() {
    let headers = "0x1 0x00 03 GLIBC_2.9\n0x2 0x00 04 GLIBC_2.34\nGLIBC_PRIVATE GLIBC_2.2.5";
    assert_eq!(glibc::highest(headers), Some("2.34"));
    assert_eq!(["2.9", "2.28", "2.29"].map(|it| glibc::check(it).is_ok()), [true, true, false]);
}

#[test]
fn unknown_architectures_are_refused() {
    assert_eq!(select(&[]).unwrap(), select(&["amd64", "arm64"]).unwrap());
    assert!(select(&["s390x"]).unwrap_err().to_string().contains("s390x"));
    let error = Architecture::of(&workspace::root().join("LICENSE")).unwrap_err();
    assert!(error.to_string().contains("not a Linux program"), "{error}");
}

/// Runs `preinst` on a private dpkg database, in which `etcd-server` deletes its data on a purge.
#[test]
#[ignore = "needs Debian's tools"]
fn purging_the_replaced_package_keeps_the_data() {
    let folder = Folder::new("dist-test").unwrap();
    let path = folder.path();
    let status = "Package: etcd-server\nStatus: deinstall ok config-files\nVersion: 3.5.16\n\
                  Architecture: all\nMaintainer: none\nDescription: none\n";
    write(&path.join("status"), status).unwrap();
    let postrm = "#!/bin/sh\necho \"$1\"\nif [ \"$1\" = purge ]; then /bin/rm -r data; fi\n";
    write(&path.join("info/etcd-server.postrm"), postrm).unwrap();
    write(&path.join("data/db"), "").unwrap();
    files::copy(&workspace::root().join("packaging/debian/preinst"), &path.join("preinst"))
        .unwrap();

    assert!(shell(path, "DPKG_ADMINDIR=$PWD ./preinst install").contains("changed"));
    assert_eq!(shell(path, "DPKG_ADMINDIR=$PWD ./preinst upgrade"), "");
    // This PATH keeps the machine's `update-rc.d` out of reach.
    let run = |action| shell(path, &format!("PATH=$PWD /bin/sh info/etcd-server.postrm {action}"));
    assert_eq!(run("remove"), "remove\n");
    assert_eq!(run("purge"), "");
    assert!(path.join("data/db").exists());
}
