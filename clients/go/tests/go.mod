module quorate/tests

go 1.24

require (
	go.etcd.io/etcd/api/v3 v3.6.6
	go.etcd.io/etcd/client/v3 v3.6.6
	go.uber.org/zap v1.27.0
	google.golang.org/grpc v1.72.2
	quorate v0.0.0
)

replace quorate => ../
