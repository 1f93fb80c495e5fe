package fsm

import (
	"strings"

	"github.com/lookupd/lookupd/fsm/fsmpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// This file makes package fsm that of a next release, whose new format has
//
//   - one more field in CreateTopic: a channel that is created with the topic
//   - one more command, which takes RequireChannel's place and gives the channel another name
//
// Clients see from the channels which encoding was used.
const (
	newField   = 3
	newCommand = 1000
)

// NewestFormat is the format of the next release.
const NewestFormat = NewestFormatOriginal + 1

// EncodeBatch writes what the new format adds only in a batch of that format.
func EncodeBatch(b Batch) ([]byte, error) {
	data, err := EncodeBatchOriginal(b)
	if err != nil || b.Format < NewestFormat {
		return data, err
	}
	return rewrite(data, func(c *fsmpb.Command) {
		if topic := c.GetCreateTopic(); topic != nil {
			add(topic, newField, "by-new-field")
		}
		if channel := c.GetRequireChannel(); channel != nil {
			c.Kind = nil
			add(c, newCommand, channel.GetTopic()+"/"+channel.GetChannel()+"-by-new-command")
		}
	})
}

// DecodeBatch reads both formats.
func DecodeBatch(data []byte) (Batch, error) {
	data, err := rewrite(data, func(c *fsmpb.Command) {
		topic, channel := c.GetCreateTopic().GetTopic(), take(c.GetCreateTopic(), newField)
		if name := take(c, newCommand); name != "" {
			topic, channel, _ = strings.Cut(name, "/")
		}
		if channel != "" {
			c.Kind = &fsmpb.Command_CreateChannel{CreateChannel: &fsmpb.Name{Topic: topic, Channel: channel}}
		}
	})
	if err != nil {
		return Batch{}, err
	}
	return DecodeBatchOriginal(data)
}

func rewrite(data []byte, each func(*fsmpb.Command)) ([]byte, error) {
	b := new(fsmpb.Batch)
	if err := proto.Unmarshal(data, b); err != nil {
		return nil, err
	}
	for _, c := range b.GetCommands() {
		each(c)
	}
	return proto.Marshal(b)
}

func add(m proto.Message, field protowire.Number, text string) {
	m.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, field, protowire.BytesType), text))
}

// take removes the field and returns it, "" if there is none.
func take(m proto.Message, field protowire.Number) string {
	unknown := m.ProtoReflect().GetUnknown()
	number, _, tag := protowire.ConsumeTag(unknown)
	if number != field {
		return ""
	}
	text, _ := protowire.ConsumeString(unknown[tag:])
	m.ProtoReflect().SetUnknown(nil)
	return text
}
