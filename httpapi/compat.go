package httpapi

import (
	"context"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/secrets"
)

// These aliases export the documents of the HTTP API, which are defined and documented in internal/api.
//
//nolint:revive // Each type is documented at its definition.
type (
	Addresses       = api.Addresses
	Change          = api.Change
	Changes         = api.Changes
	Check           = api.Check
	Finding         = api.Finding
	HiddenNSQD      = api.HiddenNSQD
	History         = api.History
	Import          = api.Import
	ImportTopic     = api.ImportTopic
	LastNSQD        = api.LastNSQD
	Level           = api.Level
	LogLevel        = api.LogLevel
	NSQDs           = api.NSQDs
	PastChange      = api.PastChange
	ProducerSession = api.ProducerSession
	ProducerState   = api.ProducerState
	ProducerTopics  = api.ProducerTopics
	ProducersPage   = api.ProducersPage
	SeenAddress     = api.SeenAddress
	Setting         = api.Setting
	Settings        = api.Settings
	Target          = api.Target
	TopicCounts     = api.TopicCounts
	TopicProducer   = api.TopicProducer
	TopicState      = api.TopicState
	TopicsPage      = api.TopicsPage
	WithoutNSQDs    = api.WithoutNSQDs
	ZoneCounts      = api.ZoneCounts
)

// These constants are the values of the aliased types.
const (
	LevelOK   = api.LevelOK
	LevelWarn = api.LevelWarn
	LevelCrit = api.LevelCrit
)

// MostLookupTokens is the maximum number of tokens in a token file.
const MostLookupTokens = secrets.MaxTokens

// ErrBadToken is returned for a token file whose content is invalid.
var ErrBadToken = secrets.ErrBadToken

// ReadTokens reads a file of between 1 and limit bearer tokens, one per line.
func ReadTokens(path string, limit int) ([][]byte, error) { return secrets.ReadTokens(path, limit) }

// PingAll sends GET /ping to each host:port and returns the errors by address. Once ctx is done, it skips the rest.
func PingAll(ctx context.Context, addresses []string, timeout time.Duration) (failed map[string]error, skipped int) {
	return nsqapi.New(nil).PingAll(ctx, addresses, timeout)
}
