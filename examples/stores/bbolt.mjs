// A store in Go. Needs `go mod init store && go get go.etcd.io/bbolt && go build bbolt.go`.
export default { open: ['./bbolt'] };
