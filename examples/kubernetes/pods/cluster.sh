# Creating, stopping and upgrading the control plane.

export KUBECONFIG=/etc/kubernetes/admin.conf
manifests=/etc/kubernetes/manifests
pki=/etc/kubernetes/pki

# With this PATH, kubeadm finds neither systemctl nor modprobe, and leaves the machine alone.
run_kubeadm() { PATH=/run/programs kubeadm "$@" &>>kubeadm.log; }

init_cluster() {
    mkdir programs patches
    for program in kubeadm kubelet cp; do ln -s "$(type -P $program)" programs; done
    if [[ $etcd_version = 3.4.* ]]; then
        # Debian's etcd has neither /livez nor /readyz.
        jq -n '["startup", "liveness", "readiness"]
            | map({op: "replace", path: "/spec/containers/0/\(.)Probe/httpGet/path", value: "/health"})' >patches/etcd+json.json
    fi
    cat "$example/kubeadm.yaml" - >init.yaml <<CONFIG
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $version
imageRepository: $registry
etcd: {local: {imageTag: $etcd_version-0}}
encryptionAlgorithm: ECDSA-P256
CONFIG
    run_kubeadm init --config init.yaml &
    local init=$!
    eventually test -s /var/lib/kubelet/config.yaml
    start_kubelet
    wait $init
}

# configure_etcd OBJECT: sets `etcd` in the ClusterConfiguration, from which an upgrade writes the manifests.
configure_etcd() {
    kubectl -n kube-system get configmap kubeadm-config -o jsonpath='{.data.ClusterConfiguration}' |
        yq -y ".etcd = $1" >cluster.yaml
    run_kubeadm init phase upload-config kubeadm --config cluster.yaml
}

upgrade_cluster() {
    eventually kubectl wait --for=condition=Ready node/cp
    # There is no registry and no CoreDNS. CreateJob needs the real image `pause`.
    run_kubeadm upgrade apply "$version" --yes --skip-phases addon "$@" \
        --ignore-preflight-errors={SystemVerification,ImagePull,CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration}
}

has_stopped() {
    local ids
    ids=$(running "$1") && [ -z "$ids" ]
}

stop_static_pods() {
    for name; do mv "$manifests/$name.yaml" .; done
    for name; do eventually has_stopped "$name"; done
}

start_static_pods() {
    for name; do mv "$name.yaml" $manifests; done
    wait_for_api
}

wait_for_api() { eventually kubectl --request-timeout 10s get --raw /readyz; }

etcds_pod_runs() {
    kubectl --request-timeout 10s -n kube-system get pod etcd-cp -o json |
        jq -e --arg image "$1" '.spec.containers[0].image == $image and .status.containerStatuses[0].ready'
}

in_etcds_pod() { kubectl -n kube-system exec etcd-cp -- "$@"; }

etcdctl() {
    command etcdctl --endpoints https://127.0.0.1:2379 --cacert $pki/etcd/ca.crt \
        --cert $pki/etcd/healthcheck-client.crt --key $pki/etcd/healthcheck-client.key "$@"
}

# etcd 3.4 has these commands in etcdctl.
etcdutl() { "$(type -P etcdutl || type -P etcdctl)" "$@"; }
