# What the operator does.

quorate() { "$binary" "$@"; }

start_on_etcd() {
    say "kubeadm $version starts a cluster on etcd $etcd_version, with a Deployment"
    prepare_host
    start_containerd
    make_images
    init_cluster
    cp $manifests/etcd.yaml etcd.original
    kubectl create -f "$example/web.yaml" >/dev/null
    wait_for_rollout
}

# Prints the revisions, leases and values of keys that no controller changes.
lasting_keys() {
    etcdctl get --prefix /registry/clusterroles/ -w json | jq -e .kvs
    etcdctl get leased -w json | jq -e .kvs
}

change_the_image() {
    say "only the image changes in etcd's manifest"
    begin_watching
    etcdctl put leased value --lease "$(etcdctl lease grant 3600 | cut -d' ' -f2)" >/dev/null
    lasting_keys >keys.before
    local began=$SECONDS
    # The kubelet would read a temporary file in its folder as another manifest.
    sed "s|image: .*|image: $quorate_image|" $manifests/etcd.yaml >/etc/kubernetes/etcd.yaml
    mv /etc/kubernetes/etcd.yaml $manifests
    eventually test -f /var/lib/etcd/member
    eventually kubectl --request-timeout 5s annotate --overwrite namespace default store=quorate
    say "  Kubernetes writes to Quorate after $((SECONDS - began)) s"
    eventually etcds_pod_runs "$quorate_image"
    in_etcds_pod quorate status >status.log
    lasting_keys | diff keys.before -
    check_undisturbed
}

roll_out() {
    say "a rollout replaces all pods"
    kubectl rollout restart deployment/web >/dev/null
    wait_for_rollout
    describe_web >web.after
    if grep -Fxf web.before web.after; then return 1; fi
}

restore_a_snapshot() {
    say "etcd's tools save and restore a snapshot"
    begin_watching
    kubectl create configmap saved >/dev/null
    etcdctl snapshot save snapshot.db &>snapshot.log
    kubectl delete configmap saved >/dev/null
    kubectl create configmap later >/dev/null
    # Everything that has seen later revisions must restart.
    stop_static_pods kube-{apiserver,controller-manager,scheduler} etcd
    stop_kubelet
    mv /var/lib/etcd /var/lib/etcd.lost
    etcdutl --data-dir /var/lib/etcd snapshot restore snapshot.db &>>snapshot.log
    start_kubelet
    start_static_pods etcd kube-{apiserver,controller-manager,scheduler}
    [ "$(kubectl get configmap saved later --ignore-not-found -o name)" = configmap/saved ]
    check_undisturbed
}

upgrade_the_image() {
    say "kubeadm upgrade apply writes new manifests, with a newer tag of Quorate's image"
    begin_watching
    local newer=$quorate_image.1
    ctr images tag "$quorate_image" "$newer" >/dev/null
    configure_etcd "{local: {imageRepository: \"localhost\", imageTag: \"${newer#*:}\"}}"
    upgrade_cluster --etcd-upgrade=false
    grep -q "image: $quorate_image$" "$manifests/etcd.yaml"
    upgrade_cluster
    eventually etcds_pod_runs "$newer"
    in_etcds_pod quorate status >status.log
    check_undisturbed
}

go_back_to_etcd() {
    say "the cluster goes back to etcd"
    begin_watching
    configure_etcd "{local: {imageTag: \"$etcd_version-0\"}}"
    stop_static_pods kube-apiserver
    quorate backup save --format etcd back.db &>back.log
    stop_static_pods etcd
    mv /var/lib/etcd /var/lib/etcd.old
    etcdutl snapshot restore back.db --data-dir /var/lib/etcd --name cp \
        --initial-cluster "cp=https://$address:2380" --initial-advertise-peer-urls "https://$address:2380" &>>back.log
    cp etcd.original etcd.yaml
    start_static_pods etcd kube-apiserver
    eventually etcds_pod_runs "$registry/etcd:$etcd_version-0"
    check_undisturbed
}

start_other_hosts() {
    cp "$example/quorate.toml" config.toml
    quorate certs init
    quorate certs node 1 2 3
    quorate certs client kube
    # The API server's pod sees only this folder.
    install -D -m 600 --target-directory "$pki/quorate" certs/{ca.pem,client-kube.pem,client-kube.key}
    for number in 1 2 3; do nsenter --net=netns/db$number "$binary" node --id $number &>db$number.log & done
    eventually quorate status
}

migrate() {
    quorate migrate --from "https://$address:2379" --from-ca "$pki/etcd/ca.crt" \
        --from-cert "$pki/apiserver-etcd-client.crt" --from-key "$pki/apiserver-etcd-client.key" "$@"
}

migrate_to_other_hosts() {
    say "quorate migrate moves it to three other hosts, and an upgrade leaves it there"
    begin_watching
    start_other_hosts >hosts.log
    migrate &>migrate.log &
    eventually grep 'following etcd' migrate.log
    configure_etcd "{external: {endpoints: [\"https://192.0.2.\(11, 12, 13):7101\"], caFile: \"$pki/quorate/ca.pem\",
        certFile: \"$pki/quorate/client-kube.pem\", keyFile: \"$pki/quorate/client-kube.key\"}}"
    migrate --finish &>finish.log
    local began=$SECONDS
    mv "$manifests/etcd.yaml" .
    run_kubeadm init phase control-plane apiserver --config cluster.yaml
    eventually kubectl --request-timeout 5s annotate --overwrite namespace default store=external
    say "  Kubernetes writes to Quorate after $((SECONDS - began)) s"
    wait_for_api
    upgrade_cluster
    has_stopped etcd
    kubectl create configmap upgraded >/dev/null
    quorate get /registry/configmaps/default/upgraded >/dev/null
    check_undisturbed
}
