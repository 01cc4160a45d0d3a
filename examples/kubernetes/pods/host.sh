# A host for Kubernetes: containerd, images made of this machine's programs, and a kubelet.

address=192.0.2.254
version=$(kubeadm version --output=short)
etcd_version=$(etcd --version | awk 'NR == 1 { print $3 }')
registry=localhost/kubernetes
quorate_image=localhost/etcd:3.6.6-quorate

say() { printf '%4d s  %s\n' $SECONDS "$1"; }
ctr() { command ctr --namespace k8s.io "$@"; }

prepare_host() {
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY "${!ETCD@}" "${!QUORATE@}" "${!CONTAINERD@}"
    hostname cp
    ip route add default dev hosts
    for number in 1 2 3; do add_host db$number 1$number; done
    for folder in /etc /opt /usr; do shadow $folder; done
    for folder in /etc/kubernetes /etc/cni /var/log; do mount --mkdir -t tmpfs none $folder; done
    printf '%s\n' "127.0.0.1 localhost" "$address cp" >/etc/hosts
    # The kubelet would change these for the whole machine, so it gets copies.
    for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}}; do
        install -D "/proc/sys/$setting" "settings/$setting"
        mount --bind "settings/$setting" "/proc/sys/$setting"
    done
}

start_containerd() {
    install -D "$example/network.json" /etc/cni/net.d/pods.conflist
    containerd --config "$example/containerd.toml" &>containerd.log &
    eventually ctr version
}

load_image() {
    podman save --quiet "$1" | ctr images import - >/dev/null
}

# make_image NAME PROGRAM..: its default command is that of Kubernetes' image `pause`.
make_image() {
    local root program
    root=$(mktemp -d --tmpdir=/var/lib)
    for program in busybox "${@:2}"; do install -D "$(type -P "$program")" "$root/bin/$program"; done
    # Kubernetes' programs need the loader, but ldd lists it only for a program with libraries.
    { ldd /bin/sh "$root"/bin/* 2>/dev/null || true; } | grep -oP '\s\K/\S+' | sort -u |
        xargs cp --parents --target-directory "$root"
    for program in sh sleep cat httpd wget; do ln -s busybox "$root/bin/$program"; done
    chmod 755 "$root"
    tar --create --file "$root.tar" --directory "$root" .
    podman import --quiet --change 'ENV PATH=/bin' --change 'CMD ["sleep", "1d"]' "$root.tar" "$1" >/dev/null
    load_image "$1"
}

make_images() {
    make_image localhost/busybox:1
    ctr images tag localhost/busybox:1 \
        "$(kubeadm config images list --kubernetes-version "$version" --image-repository $registry | grep /pause:)" >/dev/null
    for name in kube-{apiserver,controller-manager,scheduler}; do make_image "$registry/$name:$version" "$name"; done
    make_image "$registry/etcd:$etcd_version-0" etcd
    build_image $quorate_image --target etcd
    load_image $quorate_image
}

start_kubelet() {
    kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf \
        --node-ip $address &>>kubelet.log &
    kubelet_pid=$!
}

stop_kubelet() {
    kill "$kubelet_pid"
    wait "$kubelet_pid" || true
}

# running NAME: prints the ids of the running containers with that name. It needs no API server.
running() {
    runc --root containerd/runc/k8s.io list --format json | jq -r --arg name "$1" \
        '.[]? | select(.status == "running" and .annotations["io.kubernetes.cri.container-name"] == $name) | .id'
}

# finish_host CODE COMMAND: containers end with the namespaces, but their cgroups would stay.
finish_host() {
    set +e
    if [ "$1" != 0 ]; then
        local logs
        logs=$(mktemp -d --tmpdir quorate-pods-XXXXXX)
        cp -r ./*.log /var/log/pods /var/lib/etcd* "$logs"
        echo "failed: $2; the logs and the data are in $logs" >&2
    fi
    if [ -v kubelet_pid ]; then stop_kubelet; fi
    runc --root containerd/runc/k8s.io list --quiet |
        xargs --no-run-if-empty -n 1 runc --root containerd/runc/k8s.io delete --force 2>/dev/null
}
