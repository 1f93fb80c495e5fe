module github.com/lookupd/lookupd/discovery

go 1.23

require (
	github.com/golang/snappy v0.0.4
	github.com/nsqio/go-nsq v1.1.0
)
