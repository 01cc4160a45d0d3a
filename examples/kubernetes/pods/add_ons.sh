# What the chart needs of a cluster: DNS, the addresses of services, and volumes. The first two run on the
# host, because there is no registry for their images.

start_dns() {
    cat >Corefile <<CONFIG
cluster.local {
    bind $address
    errors
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG kubernetes-admin@kubernetes
    }
}
CONFIG
    coredns -conf Corefile &>coredns.log &
    yq --in-place --yaml-output ".clusterDNS = [\"$address\"]" /var/lib/kubelet/config.yaml
    stop_kubelet
    start_kubelet
}

# The limits of connection tracking belong to the whole machine, so 0 leaves them alone. With
# masquerading, replies return through the host even if the bridge bypasses iptables.
start_proxy() {
    kube-proxy --kubeconfig "$KUBECONFIG" --masquerade-all --conntrack-max-per-core 0 \
        --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 &>kube-proxy.log &
}

# A volume stays with its claim even after that is deleted, so each new claim gets an empty one.
add_volumes() {
    for number in $(seq "$1"); do
        mkdir -p "/var/lib/volumes/$number"
        cat <<VOLUME
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  capacity: {storage: 50Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/volumes/$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
VOLUME
    done | kubectl create -f - >/dev/null
}
