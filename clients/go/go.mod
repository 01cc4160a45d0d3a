module quorate

go 1.19

require google.golang.org/grpc v1.59.0
