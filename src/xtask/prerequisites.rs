//! What the steps need on the machine, and how to install it.

use std::io::IsTerminal;

use crate::shell;
use crate::steps::Step;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// Debian's packages.
    Apt(&'static str),
    /// A line for bash.
    Run(&'static str),
    /// Only the developer can provide it.
    Advice(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Need {
    name: &'static str,
    /// A line for bash that succeeds if nothing is missing.
    probe: &'static str,
    remedy: Remedy,
}

pub(crate) const ROOT: Need = Need {
    name: "root",
    probe: "[ $EUID = 0 ]",
    remedy: Remedy::Advice("these tests mount disks and create namespaces, so run them as root"),
};
pub(crate) const C: Need = Need {
    name: "a C compiler, make and xz",
    probe: "hash cc make xz",
    remedy: Remedy::Apt("gcc libc6-dev make xz-utils"),
};
pub(crate) const VALGRIND: Need =
    Need { name: "Valgrind", probe: "hash valgrind kill", remedy: Remedy::Apt("valgrind procps") };
pub(crate) const CLIPPY: Need = Need {
    name: "rustfmt and clippy",
    probe: "cargo fmt --version; cargo clippy --version",
    remedy: Remedy::Run("rustup component add rustfmt clippy"),
};
pub(crate) const NEXTEST: Need = Need {
    name: "nextest",
    probe: "cargo nextest --version",
    remedy: Remedy::Run("cargo install --locked cargo-nextest@0.9.143"),
};
pub(crate) const CARGO_MUTANTS: Need = Need {
    name: "cargo-mutants, in target/",
    probe: "target/mutants/tool/bin/cargo-mutants mutants --version | grep -Fw 27.1.0",
    remedy: Remedy::Run("cargo install --locked --root target/mutants/tool cargo-mutants@27.1.0"),
};
pub(crate) const PATCH: Need = Need {
    name: "patch and prlimit",
    probe: "hash patch prlimit",
    remedy: Remedy::Apt("patch util-linux"),
};
pub(crate) const NODE: Need = Need {
    name: "Node.js 26",
    probe: "hash npm; node --eval 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'",
    remedy: Remedy::Advice("install it or a later version, with npm: https://nodejs.org"),
};
pub(crate) const PYTHON: Need = Need {
    name: "Python",
    probe: "python3 -c 'import ensurepip, venv'",
    remedy: Remedy::Apt("python3 python3-venv"),
};
pub(crate) const PAGE_TOOLS: Need = Need {
    name: "eslint and TypeScript",
    probe: "npm ls --prefix .ci/page",
    remedy: Remedy::Run("npm install --prefix .ci/page --no-audit --no-fund --no-package-lock"),
};
pub(crate) const CLIENT_TOOLS: Need = Need {
    name: "packages for Python and JavaScript, in target/ and clients/js",
    probe: "cmp .ci/requirements.txt target/clients/requirements.txt; npm ls --prefix clients/js",
    remedy: Remedy::Run(
        "python3 -m venv target/clients; \
         target/clients/bin/pip install --quiet --no-compile --disable-pip-version-check -r .ci/requirements.txt; \
         cp .ci/requirements.txt target/clients; \
         npm install --prefix clients/js --no-audit --no-fund --no-package-lock",
    ),
};
pub(crate) const CHROMIUM: Need =
    Need { name: "Chromium", probe: "hash chromium", remedy: Remedy::Apt("chromium") };
pub(crate) const FIREFOX: Need =
    Need { name: "Firefox", probe: "hash firefox-esr", remedy: Remedy::Apt("firefox-esr") };
pub(crate) const PROMTOOL: Need =
    Need { name: "promtool", probe: "hash promtool", remedy: Remedy::Apt("prometheus") };
pub(crate) const ETCD: Need = Need {
    name: "etcd, Go and etcd's client for it",
    probe: "hash etcd etcdctl go gofmt; [ -d /usr/share/gocode/src/go.etcd.io/etcd/clientv3 ]",
    remedy: Remedy::Apt("etcd-server etcd-client golang-go golang-etcd-server-dev"),
};
pub(crate) const PROXIES: Need = Need {
    name: "nginx and HAProxy",
    probe: "PATH=$PATH:/usr/sbin; hash nginx haproxy",
    remedy: Remedy::Apt("nginx haproxy"),
};
pub(crate) const JAVA: Need =
    Need { name: "a JDK", probe: "hash java javac", remedy: Remedy::Apt("default-jdk-headless") };
pub(crate) const CFSSL: Need =
    Need { name: "cfssl", probe: "hash cfssl cfssljson", remedy: Remedy::Apt("golang-cfssl") };
pub(crate) const PATRONI: Need = Need {
    name: "PostgreSQL and Patroni",
    probe: "hash patroni; compgen -G '/usr/lib/postgresql/*/bin/initdb'",
    remedy: Remedy::Apt("postgresql patroni python3-etcd"),
};
pub(crate) const SYSTEM_TOOLS: Need = Need {
    name: "systemd and other tools for the tests in namespaces",
    probe: "hash systemd-nspawn dbus-daemon dpkg-shlibdeps ip pgrep yq openssl curl strace",
    remedy: Remedy::Apt("systemd-container dbus dpkg-dev iproute2 procps yq openssl curl strace"),
};
pub(crate) const ENGINE: Need = Need {
    name: "programs that build and run images",
    probe: "hash buildah podman runc strip; [ -e /etc/ssl/certs/ca-certificates.crt ]",
    remedy: Remedy::Apt("buildah podman runc binutils ca-certificates"),
};
pub(crate) const POD_RUNTIME: Need = Need {
    name: "containerd, its network plugins and BusyBox",
    probe: "hash containerd ctr busybox; [ -x /usr/lib/cni/bridge ]",
    remedy: Remedy::Apt("containerd containernetworking-plugins busybox-static"),
};
pub(crate) const MICROMAMBA: Need = Need {
    name: "micromamba",
    probe: "hash micromamba",
    remedy: Remedy::Advice("it installs programs from conda-forge: https://mamba.readthedocs.io"),
};
pub(crate) const AUDIT_TOOLS: Need = Need {
    name: "cargo-deny and actionlint, in target/",
    probe: "cd target/audit/conda-meta; ls cargo-deny-0.19.0-* actionlint-1.7.12-*",
    remedy: Remedy::Run(".ci/conda audit cargo-deny=0.19.0 actionlint=1.7.12"),
};
pub(crate) const BOOK_TOOLS: Need = Need {
    name: "mdBook and lychee, in target/",
    probe: "cd target/book/conda-meta; ls mdbook-0.5.2-* lychee-0.23.0-*",
    remedy: Remedy::Run(".ci/conda book mdbook=0.5.2 lychee=0.23.0"),
};
pub(crate) const ARCHIVE_TOOLS: Need = Need {
    name: "MinIO and age, in target/",
    probe: "cd target/archive/conda-meta; ls minio-server-2025.01.20.* age-1.3.1-*",
    remedy: Remedy::Run(".ci/conda archive minio-server=2025.01.20 age=1.3.1"),
};
pub(crate) const POD_NETWORK: Need =
    Need { name: "iptables", probe: "hash iptables", remedy: Remedy::Apt("iptables") };
pub(crate) const DNS: Need = Need {
    name: "CoreDNS, in target/",
    probe: "ls target/dns/conda-meta/coredns-1.8.4-*",
    remedy: Remedy::Run(".ci/conda dns coredns=1.8.4"),
};
pub(crate) const KUBERNETES: Need = Need {
    name: "Kubernetes and Helm, in target/",
    probe: "cd target/kubernetes/conda-meta; ls kubernetes-{server,client}-1.34.3-* kubernetes-helm-4.2.0-*",
    remedy: Remedy::Run(
        ".ci/conda kubernetes kubernetes-{server,client}=1.34.3 kubernetes-helm=4.2.0",
    ),
};
pub(crate) const MACOS_TARGET: Need = Need {
    name: "Rust's standard library for macOS",
    probe: "[ -d \"$(rustc --print target-libdir --target aarch64-apple-darwin)\" ]",
    remedy: Remedy::Run("rustup target add aarch64-apple-darwin"),
};
pub(crate) const ARM64_TARGET: Need = Need {
    name: "Rust's standard library for Linux on arm64",
    probe: "[ -d \"$(rustc --print target-libdir --target aarch64-unknown-linux-gnu)\" ]",
    remedy: Remedy::Run("rustup target add aarch64-unknown-linux-gnu"),
};
/// A profile's format belongs to one version of LLVM, so the tool comes with the compiler.
pub(crate) const RELEASE_TOOLS: Need = Need {
    name: "llvm-profdata, and glibc 2.28 in target/",
    probe: "[ -x \"$(rustc --print target-libdir)/../bin/llvm-profdata\" ]; \
            ls target/release-tools/conda-meta/sysroot_linux-{64,aarch64}-2.28-*",
    remedy: Remedy::Run(
        "rustup component add llvm-tools; .ci/conda release-tools sysroot_linux-{64,aarch64}=2.28",
    ),
};
pub(crate) const ARM64_TOOLS: Need = Need {
    name: "a C compiler and an emulator for arm64",
    probe: "hash aarch64-linux-gnu-gcc qemu-aarch64-static curl; [ -e /usr/aarch64-linux-gnu/lib/crt1.o ]",
    remedy: Remedy::Apt("gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static curl"),
};
pub(crate) const OWN_BINFMT: Need = Need {
    name: "binfmt_misc in a user namespace",
    probe: "unshare --map-root-user --mount mount -t binfmt_misc none /proc/sys/fs/binfmt_misc",
    remedy: Remedy::Advice("use Linux 6.7 or later, and allow user namespaces"),
};

impl Need {
    fn command(&self) -> Option<String> {
        match self.remedy {
            Remedy::Apt(packages) => {
                let sudo = if shell::holds(ROOT.probe) { "" } else { "sudo " };
                Some(format!(
                    "{sudo}apt-get update -q; {sudo}env DEBIAN_FRONTEND=noninteractive \
                     apt-get install -qy --no-install-recommends {packages}"
                ))
            }
            Remedy::Run(line) => Some(line.to_owned()),
            Remedy::Advice(_) => None,
        }
    }

    /// What is missing, and the remedy.
    pub(crate) fn describe(&self) -> String {
        match self.remedy {
            Remedy::Apt(packages) => format!("{}: apt-get install {packages}", self.name),
            Remedy::Run(text) | Remedy::Advice(text) => format!("{}: {text}", self.name),
        }
    }
}

/// The needs of these steps that the machine does not meet, each once.
pub(crate) fn missing(steps: &[&Step]) -> Vec<Need> {
    let mut needs = Vec::new();
    for need in steps.iter().flat_map(|step| step.needs) {
        if !needs.contains(need) {
            needs.push(*need);
        }
    }
    needs.retain(|need| !shell::holds(need.probe));
    needs
}

/// Installs what is missing for all the steps before any of them runs.
pub(crate) fn provide(steps: &[&Step], may_install: bool) -> Result<(), String> {
    let missing = missing(steps);
    if missing.is_empty() {
        return Ok(());
    }
    missing.iter().for_each(|need| println!("missing: {}", need.describe()));
    let commands: Option<Vec<String>> = missing.iter().map(Need::command).collect();
    let commands = commands.ok_or_else(|| {
        let is_in_the_way = |need: &Need| missing.contains(need) && need.command().is_none();
        let possible = steps.iter().filter(|step| !step.needs.iter().any(is_in_the_way));
        let names: Vec<&str> = possible.map(|step| step.name).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(" ") };
        format!("nothing was installed, because some of that is up to you. Steps that can do without it: {names}")
    })?;
    if !may_install && !is_confirmed() {
        return Err("nothing was installed. Add --install to allow it".to_owned());
    }
    for (need, line) in missing.iter().zip(commands) {
        shell::finish(&mut shell::bash(&line, false), &line)?;
        if !shell::holds(need.probe) {
            return Err(format!("{} is still missing: `{}` fails", need.name, need.probe));
        }
    }
    Ok(())
}

fn is_confirmed() -> bool {
    if !std::io::stdin().is_terminal() {
        return false;
    }
    eprint!("Install that now? [y/N] ");
    let mut answer = String::new();
    let is_read = std::io::stdin().read_line(&mut answer).is_ok();
    is_read && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::Work;

    fn step(needs: &'static [Need]) -> Step {
        Step { name: "", summary: "", needs, work: Work::Line("") }
    }

    #[test]
    fn nothing_is_installed_if_another_need_cannot_be() {
        const BROKEN: Need = Need { name: "a", probe: "false", remedy: Remedy::Run("exit 3") };
        const MANUAL: Need = Need { name: "b", probe: "false", remedy: Remedy::Advice("ask") };
        let refused = provide(&[&step(&[BROKEN]), &step(&[MANUAL])], true).unwrap_err();
        assert!(refused.starts_with("nothing was installed"), "{refused}");
        assert!(provide(&[&step(&[BROKEN])], true).unwrap_err().contains("exit status: 3"));
    }

    #[test]
    fn an_installation_that_changes_nothing_is_a_failure() {
        const IDLE: Need = Need { name: "a", probe: "false; true", remedy: Remedy::Run("true") };
        assert!(provide(&[&step(&[IDLE])], true).unwrap_err().contains("still missing"));
    }
}
