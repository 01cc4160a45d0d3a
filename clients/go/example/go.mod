module quorate/example

go 1.24

require (
	go.etcd.io/etcd/client/v3 v3.6.6
	quorate v0.0.0
)

replace quorate => ../
