# cluster.sh adds the ClusterConfiguration.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.254}
nodeRegistration: {imagePullPolicy: Never, taints: [], ignorePreflightErrors: [all]}
patches: {directory: /run/patches}
skipPhases: [addon]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# This kubelet does not own the machine's cgroups, swap and disk.
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: [none]
failSwapOn: false
evictionHard: {nodefs.available: 0%}
imageGCHighThresholdPercent: 100
resolvConf: ""
