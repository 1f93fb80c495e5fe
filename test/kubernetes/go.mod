module github.com/lookupd/lookupd/test/kubernetes

go 1.27.0

require (
	github.com/lookupd/lookupd/test v0.0.0
	github.com/nsqio/go-nsq v1.2.0
)

require (
	github.com/golang/snappy v1.0.0 // indirect
	github.com/lookupd/lookupd v0.0.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace (
	github.com/lookupd/lookupd => ../..
	github.com/lookupd/lookupd/discovery => ../../discovery
	github.com/lookupd/lookupd/test => ..
)
