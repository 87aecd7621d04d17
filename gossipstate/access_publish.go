package gossipstate

// This file holds the entries of the access list that let any peer read a topic.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const publishPrefix = AccessPrefix + "publish/" // followed by a topic; the value is empty

// Publish lets any peer read topic. It fails for an invalid name, and for Members.
func (a *Access) Publish(topic string) ([]Mutation, error) {
	if err := checkPublishable(topic); err != nil || a.Publishes(topic) {
		return nil, err
	}
	return []Mutation{a.put(publishPrefix+topic, nil)}, nil
}

// Unpublish restricts topic to members again.
func (a *Access) Unpublish(topic string) []Mutation { return a.dropLive(publishPrefix + topic) }

// Publishes reports whether any peer may read topic.
func (a *Access) Publishes(topic string) bool { return slices.Contains(a.published, topic) }

// Published returns the topics that any peer may read, sorted.
func (a *Access) Published() []string { return slices.Clone(a.published) }

func checkPublishable(topic string) error {
	if topic == Members {
		return fmt.Errorf("topic %q holds the members' tags and the invites, and cannot be published", topic)
	}
	return wire.CheckName("topic", topic)
}

// topicIn returns the topic that a key publishes.
func topicIn(key string) (topic string, ok bool) {
	topic, ok = strings.CutPrefix(key, publishPrefix)
	return topic, ok && checkPublishable(topic) == nil
}

func publishEvent(topic string, ended bool) AccessEvent {
	if ended {
		return AccessEvent{Action: "unpublish", Detail: "topic " + topic}
	}
	return AccessEvent{Action: "publish", Detail: "topic " + topic}
}
