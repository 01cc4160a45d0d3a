# The steps of docs/operate/kubernetes.md.

chart=$project/packaging/kubernetes/chart
image=localhost/quorate:new
# With small requests, five nodes fit beside the control plane on two cores.
small=(--set resources.requests.cpu=50m,resources.requests.memory=100Mi)
# All pods share the only Node.
trial=image=$image,antiAffinity=spread

helm() { command helm "$@" &>>helm.log; }
quorate() { kubectl exec -i quorate-0 -- quorate --timeout-ms 60000 "$@"; }
is_rolled_out() {
    kubectl get statefulset "$1" -o json | jq -e '.spec.replicas as $all | .metadata.generation as $generation
        | .status | .observedGeneration == $generation and ([.replicas, .updatedReplicas, .availableReplicas] | all(. == $all))'
}
wait_for_pods() { eventually is_rolled_out "${1:-quorate}"; }
wait_for_all_clear() { wait_for_pods && eventually quorate doctor; }
has_no_pods() { [ -z "$(kubectl get pods -o name)" ]; }
uninstall() { helm uninstall "$@" && eventually has_no_pods; }

use_namespace() {
    kubectl create namespace "$1" >/dev/null
    kubectl config set-context --current --namespace "$1" >/dev/null
}

start_kubernetes() {
    say "kubeadm $version starts a cluster of one Node, with DNS and volumes"
    prepare_host
    start_containerd
    make_images
    make_quorates_images
    init_cluster
    start_dns
    start_proxy
    add_volumes 24
}

make_quorates_images() {
    build_image $image
    load_image $image
    PATH=$PWD/built/files/usr/bin:$PATH make_image localhost/load:1 quorate etcdctl
    rm -r built
    binary=$project/target/released/quorate-$released build_image localhost/quorate:released
    load_image localhost/quorate:released
}

install_the_released_chart() {
    say "the released chart and image are installed, and the cluster is open"
    use_namespace upgraded
    mkdir released
    git -C "$project" archive $released packaging | tar --extract --directory released
    # Both charts ask for three machines. Anti-affinity does not apply to a Node without this label.
    kubectl label node cp kubernetes.io/hostname- >/dev/null
    head -c 32 /dev/urandom | base64 >peer.secret
    kubectl create secret generic --from-file=peer.secret quorate >/dev/null
    helm install ledger released/packaging/kubernetes/chart --set image=localhost/quorate:released,open=true "${small[@]}"
    wait_for_pods
}

upgrade_to_this_chart() {
    say "helm upgrade brings this chart and image"
    start_load client:7101
    kubectl get pvc >claims.before -o name
    # The load has no token, so an upgrade that forgets `open` must not close the cluster.
    if helm upgrade ledger "$chart" --reset-values --set image=$image; then return 1; fi
    grep 'may have programs without tokens' helm.log >/dev/null
    helm upgrade ledger "$chart" --reuse-values --set image=$image
    wait_for_pods
    kubectl get pvc -o name | diff claims.before -
    # The operator's secret is still the one in use.
    cmp peer.secret "/var/lib/kubelet/pods/$(kubectl get pod quorate-0 -o jsonpath='{.metadata.uid}')"/volumes/*/config/peer.secret
    check_load
    say "a second upgrade closes the cluster"
    helm upgrade ledger "$chart" --reuse-values --set open=false
    wait_for_all_clear
    quorate token list | grep '^admin ' >/dev/null
    uninstall ledger
    kubectl label node cp kubernetes.io/hostname=cp >/dev/null
}

# put_and_get PREFIX: each store must ask for a token, and have only its own key.
put_and_get() {
    local token etcdctl=(kubectl exec etcdctl -- etcdctl --endpoints "$1client:2379")
    token=$(kubectl exec "$1quorate-0" -- quorate token create app --role writer)
    eventually "${etcdctl[@]}" --user "app:$token" put "$1key" value
    [ "$("${etcdctl[@]}" --user "app:$token" get '' --prefix --keys-only)" = "$1key" ]
    if "${etcdctl[@]}" get "$1key" 2>/dev/null; then return 1; fi
}

install_as_a_dependency() {
    say "two releases of a chart that depends on it share a namespace, and serve etcdctl at port 2379"
    use_namespace shared
    mkdir -p app/charts
    cp -rL "$chart" app/charts/quorate
    echo '{apiVersion: v2, name: app, version: 1.0.0, dependencies: [{name: quorate, version: "*"}]}' >app/Chart.yaml
    for name in first second; do
        helm install $name app --set quorate.image=$image,quorate.size=1,quorate.antiAffinity=spread
    done
    kubectl run etcdctl --image localhost/load:1 --labels app.kubernetes.io/instance=first,quorate-client=true >/dev/null
    wait_for_pods quorate
    wait_for_pods second-quorate
    put_and_get ''
    put_and_get second-
    kubectl delete pod etcdctl --now >/dev/null
    uninstall first second
}

install_with_one_command() {
    say "one helm install starts three nodes"
    use_namespace quorate
    helm install quorate "$chart" --set $trial
    wait_for_all_clear
    start_load client.quorate.svc:7101 "$(quorate token create load --role writer)"
}

delete_the_leaders_pod() {
    say "the leader's pod is deleted"
    kubectl delete pod "quorate-$(($(quorate status --json | jq -e .health.leader) - 1))" >/dev/null
    load_goes_on
    wait_for_all_clear
}

grow_to_five() {
    say "the cluster grows to five"
    for id in 4 5; do
        local host=quorate-$((id - 1)).nodes.quorate.svc
        quorate member add $id --peer $host:7201 --client $host:7101 &>>members.log
    done
    helm upgrade quorate "$chart" --set $trial,size=5 "${small[@]}"
    wait_for_all_clear
    quorate status | grep '5 of 5 voters up' >/dev/null
}

replace_a_volume() {
    say "a volume is replaced"
    kubectl delete pvc/data-quorate-2 pod/quorate-2 >/dev/null
    eventually kubectl logs quorate-2
    quorate member replace 3 --yes &>>members.log
    wait_for_all_clear
}

shrink_to_three() {
    say "the cluster shrinks to three"
    for id in 5 4; do quorate member remove $id --yes &>>members.log; done
    helm upgrade quorate "$chart" --set $trial "${small[@]}"
    kubectl delete pvc data-quorate-{3,4} >/dev/null
    wait_for_all_clear
    check_load
}

restore_a_backup() {
    say "a backup is restored"
    local saved
    saved=$(quorate get counter)
    quorate backup save - >saved.backup 2>restore.log
    quorate incr counter >/dev/null
    "$binary" backup verify saved.backup >>restore.log
    uninstall quorate
    kubectl delete pvc data-quorate-{0,1,2} >/dev/null
    helm install quorate "$chart" --set $trial,maintenance=true
    wait_for_pods
    for number in 0 1 2; do kubectl exec -i quorate-$number -- quorate restore - <saved.backup &>>restore.log; done
    uninstall quorate
    helm install quorate "$chart" --set $trial
    wait_for_all_clear
    [ "$(quorate get counter)" = "$saved" ]
}
