# It calls each web pod every second until /done exists. One failed call fails the Job.
apiVersion: batch/v1
kind: Job
metadata: {name: caller}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: caller
          image: localhost/busybox:1
          command: [sh, -ec]
          args:
            - |
              until [ -e /done ]; do
                for pod in ADDRESSES; do wget -qO- $pod; done
                sleep 1
              done
