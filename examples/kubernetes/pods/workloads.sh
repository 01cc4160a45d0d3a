# The Deployment, the Job, and the checks that a step has not disturbed them.

web_pods() { kubectl get pods --selector app=web -o json | jq -r ".items | $1"; }
web_addresses() { web_pods 'map(.status.podIP) | join(" ")'; }
only_three_remain() { [ "$(web_pods length)" = 3 ]; }

wait_for_rollout() {
    kubectl rollout status deployment/web --timeout "${patience}s" >/dev/null
    eventually only_three_remain
}

# Prints what Kubernetes says of the web pods, and what they answer to one of them.
describe_web() {
    web_pods '.[] | [.metadata.uid, (.status.containerStatuses[] | .containerID, .restartCount)] | @tsv'
    kubectl exec deployment/web -- sh -ec "for pod in $(web_addresses); do wget -qO- \$pod; done"
}

begin_watching() {
    describe_web >web.before
    sed "s/ADDRESSES/$(web_addresses)/" "$example/job.yaml" | kubectl create -f - >/dev/null
    kubectl wait --for=jsonpath='{.status.ready}'=1 job/caller --timeout "${patience}s" >/dev/null
    caller=$(running caller)
}

# The Job completes only if the kubelet and the controller manager work with the new store.
check_undisturbed() {
    [ "$(running caller)" = "${caller:?}" ]
    touch "containerd/io.containerd.runtime.v2.task/k8s.io/$caller/rootfs/done"
    kubectl wait --for=condition=Complete job/caller --timeout "${patience}s" >/dev/null
    kubectl delete job/caller --cascade=foreground >/dev/null
    describe_web | diff web.before -
    say "  no workload restarted, and the Job reached each pod throughout"
}
