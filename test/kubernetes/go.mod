module github.com/lookupd/lookupd/test/kubernetes

go 1.26.0

require (
	github.com/lookupd/lookupd/test v0.0.0
	github.com/nsqio/go-nsq v1.1.0
)

require (
	github.com/golang/snappy v0.0.4 // indirect
	github.com/lookupd/lookupd v0.0.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace (
	github.com/lookupd/lookupd => ../..
	github.com/lookupd/lookupd/discovery => ../../discovery
	github.com/lookupd/lookupd/test => ..
)
