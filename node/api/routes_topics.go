package api

// This file holds the routes and client methods that list, join and leave topics.

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
)

const topicsPath = "/v1/topics"

// Topics lists the topics that a node is on, is configured with, or knows from other members.
type Topics struct {
	Topics []TopicInfo `json:"topics" doc:"sorted by name"`
}

// TopicInfo describes one topic as a node sees it.
type TopicInfo struct {
	Topic       string        `json:"topic"`
	Joined      bool          `json:"joined" doc:"the node is on the topic"`
	Default     bool          `json:"default" doc:"requests that name no topic use this one"`
	Configured  bool          `json:"configured" doc:"network.topics lists it"`
	Holders     []TopicHolder `json:"holders" doc:"the members of any status that are known to hold it, including this node"`
	Contact     string        `json:"contact,omitempty" doc:"if joined: syncing, current, cut-off or not-admitted"`
	LastContact Time          `json:"last_contact,omitzero" doc:"the latest proof of life of another holder"`
	Warning     *Problem      `json:"warning,omitempty" doc:"why the node is not current"`
}

// TopicHolder is a member that holds a topic.
type TopicHolder struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Status string `json:"status" doc:"alive, suspect, dead or left"`
}

func (s *Server) registerTopics(api huma.API) {
	const one = topicsPath + "/{topic}"
	route(api, operation(api, http.MethodGet, topicsPath, "topics", "List the topics and their holders"), s.listTopics)
	route(api, operation(api, http.MethodPut, one, "topic-join", "Join a topic; the change survives restarts"), s.joinTopic)
	route(api, operation(api, http.MethodDelete, one, "topic-leave", "Leave a topic; the change survives restarts"), s.leaveTopic)
}

func (s *Server) listTopics(ctx context.Context, _ *struct{}) (*output[Topics], error) {
	return s.topicsAfter(ctx, func(*node.Node) error { return nil })
}

type joinTopicInput struct {
	Topic string `path:"topic" doc:"1 to 32 characters of a-z, 0-9 and -"`
}

func (s *Server) joinTopic(ctx context.Context, in *joinTopicInput) (*output[Topics], error) {
	return s.topicsAfter(ctx, func(n *node.Node) error { return n.JoinTopic(ctx, in.Topic) })
}

type leaveTopicInput struct {
	Topic string `path:"topic" doc:"a topic that the node is on"`
	Force bool   `query:"force" doc:"leave even as the last holder, or without the handoff of a ring"`
}

func (s *Server) leaveTopic(ctx context.Context, in *leaveTopicInput) (*output[Topics], error) {
	return s.topicsAfter(ctx, func(n *node.Node) error {
		err := n.LeaveTopic(ctx, in.Topic, replica.LeaveOptions{Force: in.Force})
		if unknown, ok := err.(*replica.UnknownTopicError); ok {
			return problem(node.CodeUnknownTopic, unknown.Error(), "p2pnode topics ls")
		}
		return err
	})
}

// topicsAfter applies change and returns the topics.
func (s *Server) topicsAfter(ctx context.Context, change func(*node.Node) error) (*output[Topics], error) {
	if err := change(s.node); err != nil {
		return nil, s.fail(err, "")
	}
	joined, configured := s.node.Topics(), s.node.ConfiguredTopics()
	holders, err := holdersByTopic(ctx, s.node.Replica(), slices.Concat(joined, configured))
	if err != nil {
		return nil, s.fail(err, "")
	}
	var out Topics
	for _, name := range slices.Sorted(maps.Keys(holders)) {
		info := TopicInfo{
			Topic: name, Joined: slices.Contains(joined, name), Default: name == joined[0], Configured: slices.Contains(configured, name),
			Holders: holders[name],
		}
		if t := s.topicOrNil(name); t != nil {
			c := t.Contact()
			info.Contact, info.LastContact, info.Warning = string(c.State), Time{c.Last}, contactWarning(t)
		}
		out.Topics = append(out.Topics, info)
	}
	return &output[Topics]{out}, nil
}

// holdersByTopic returns the holders of the node's own topics, and of all that members publish.
func holdersByTopic(ctx context.Context, r *replica.Replica, own []string) (map[string][]TopicHolder, error) {
	members, err := r.Members(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string][]TopicHolder{}
	for _, m := range members {
		for _, name := range m.Topics {
			all[name] = append(all[name], TopicHolder{m.ID.String(), m.Name, m.Status})
		}
	}
	for _, name := range own { // here the replica also knows of members that publish no list
		holders, err := r.Holders(ctx, name)
		if err != nil {
			return nil, err
		}
		all[name] = []TopicHolder{}
		for _, h := range holders {
			if !h.Assumed {
				all[name] = append(all[name], TopicHolder{h.ID.String(), h.Name, h.Status})
			}
		}
	}
	return all, nil
}

// joinHint returns what to do about a topic that the node is not on.
func joinHint(topic string) string {
	if wire.CheckName("topic", topic) != nil || topic == gossipstate.Members {
		return "p2pnode topics ls"
	}
	return "p2pnode topics join " + topic
}

// explainStop corrects e if only the services of r's topic have stopped, because the node has left that topic.
func (s *Server) explainStop(e *Error, r *http.Request) {
	if e.Code != node.CodeStopped {
		return
	}
	if _, err := s.node.Topic(r.URL.Query().Get("topic")); err != nil {
		*e = *s.fail(err, "")
	}
}
