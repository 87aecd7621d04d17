package gossipstate

// This file holds the write rules that restrict a whole topic.
//
// Such a rule is stored like the rule for a prefix, under a reserved prefix that no key has. It is therefore edited, logged
// and served to readers like any other. It applies in addition to the rules for prefixes, so a writer needs both.

import (
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const topicRulePrefix = LayerPrefix + "topic/" // followed by a topic

// TopicRule returns the prefix that stands for a whole topic in a write rule. Only the writers of that rule may write the
// topic's shared keys, its keys under OwnedPrefix and its events. The other Internal keys have rules of their own.
func TopicRule(topic string) (prefix string) { return topicRulePrefix + topic }

// RuledTopic is the inverse of TopicRule. ok is false for any other prefix, and for Members, which has no such rule.
func RuledTopic(prefix string) (topic string, ok bool) {
	topic, ok = strings.CutPrefix(prefix, topicRulePrefix)
	if !ok || topic == Members || wire.CheckName("topic", topic) != nil {
		return "", false
	}
	return topic, true
}

// On returns the list as it applies to the keys of topic: its Writers and Honors include the topic's rule, if there is one.
// Use the result only for decisions about those keys. a may be nil, as in a non-private network.
func (a *Access) On(topic string) *Access {
	if a == nil || a.byTopic[topic] == nil {
		return a
	}
	return a.byTopic[topic]
}

// readTopicRules prepares the results of On. All other fields of a must be set.
func (a *Access) readTopicRules(rules map[string][]ID) {
	a.byTopic = map[string]*Access{}
	for prefix := range rules {
		if topic, ok := RuledTopic(prefix); ok {
			on, writers := *a, *a.writers
			on.writers, writers.topicRule = &writers, prefix
			a.byTopic[topic] = &on
		}
	}
}

// Excludes reports whether w includes the rule of a topic, and that rule does not name owner. See Access.On.
func (w *Writers) Excludes(owner ID) bool {
	return w != nil && w.topicRule != "" && !listed(w.rules[w.topicRule], owner)
}

// ExcludesKey reports whether the rule of the topic keeps owner from writing key, which may be shared or owned.
func (w *Writers) ExcludesKey(owner ID, key string) bool { return w.Excludes(owner) && !Internal(key) }

// Forbidding returns the prefixes of the rules that keep owner from writing key: the topic's TopicRule, and the rule for a prefix.
func (w *Writers) Forbidding(owner ID, key string) (prefixes []string) {
	if w.ExcludesKey(owner, key) {
		prefixes = append(prefixes, w.topicRule)
	}
	if Shared("", key) && !w.prefixAllows(owner, key) {
		prefix, _, _ := w.prefixRule(key)
		prefixes = append(prefixes, prefix)
	}
	return prefixes
}

// dropsExcluded reports whether the rule of the topic excludes author, and was changed without keeping values.
func (a *Access) dropsExcluded(author ID) bool {
	if !a.writers.Excludes(author) {
		return false
	}
	keep := a.entries[keepPrefix+a.writers.topicRule]
	return !keep.Live() || string(keep.Entry.Value) != keepValues
}
