module github.com/lookupd/lookupd/discovery

go 1.27.0

require (
	github.com/golang/snappy v1.0.0
	github.com/nsqio/go-nsq v1.2.0
)

require golang.org/x/sync v0.25.0 // indirect
