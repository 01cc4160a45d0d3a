# What the tests of the image share. They source this file with their arguments, and go on in
# namespaces of their own, which no container outlives. /run is their working directory.
set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")

if [ "${2:-}" != --isolated ]; then
    if ! hash buildah podman runc yq ip curl || ! unshare --net true; then
        echo "this test needs root, buildah, podman, runc, yq, ip and curl" >&2
        exit 1
    fi
    # A volume in memory would count towards its container's limit.
    disk=$(mktemp -d --tmpdir=/var/tmp)
    trap 'rm -rf "$disk"' EXIT
    timeout --foreground --signal=KILL "${time_limit:-600}" unshare --net --uts --pid --kill-child --mount-proc \
        "$0" "$(realpath "$1")" --isolated "$disk"
    exit
fi

binary=$1
for folder in /run /dev/shm; do mount -t tmpfs none $folder; done
mount --bind "$3" /var/lib
cd /run
export HOME=/run DISABLE_HC_SYSTEMD=true
ip link set lo up
ip link add hosts up type bridge
ip address add 192.0.2.254/24 dev hosts
finish() {
    if [ "$1" != 0 ]; then tail -n 20 ./*.log >&2 && echo "failed: $2" >&2; fi
    podman rm --all --force --time 0 &>/dev/null
}
trap 'finish $? "$BASH_COMMAND"' EXIT

# These options need neither systemd, nor overlays, nor version 2 of cgroups.
podman() { command podman --storage-driver vfs --runtime runc --cgroup-manager cgroupfs --events-backend none "$@"; }

# build_image NAME OPTION..: follows the Containerfile, with the given binary in place of its first stage.
build_image() {
    [ -d built ] || "$here/files" "$binary" built/files
    buildah --storage-driver vfs build --quiet --format docker --isolation chroot --pull-never \
        --build-context build=built --file "$here/Containerfile" --tag "$@" built >/dev/null
}

# shadow FOLDER: hides all later changes to a folder from the machine.
shadow() {
    mkdir -p "shadows$1"/{upper,work}
    mount -t overlay -o "lowerdir=$1,upperdir=shadows$1/upper,workdir=shadows$1/work" none "$1"
}

# add_host NAME NUMBER: a network namespace with the address 192.0.2.NUMBER.
add_host() {
    ip netns add "$1"
    ip link add "$1" up master hosts type veth peer eth0 netns "$1"
    ip -n "$1" address add "192.0.2.$2/24" dev eth0
    for device in lo eth0; do ip -n "$1" link set $device up; done
    ip -n "$1" route add default via 192.0.2.254
}

# run_on HOST ARGUMENT..: starts a container that is named after its host.
run_on() {
    podman run --detach --name "$1" --hostname "$1" --network "ns:/run/netns/$1" --pull never --http-proxy=false \
        --log-driver k8s-file --log-opt "path=/run/$1.log" --ulimit nofile=4096:4096 --ulimit nproc=4096:4096 \
        "${@:2}" >/dev/null
}

eventually() {
    local end=$((SECONDS + ${patience:-120}))
    until "$@" >eventually.log 2>&1; do
        if ((SECONDS > end)); then echo "never true: $*" >&2 && return 1; fi
        sleep "${interval:-0.2}"
    done
}
