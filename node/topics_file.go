// This file stores the topics that were joined or left at run time.

package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/store/atomicfile"
)

// topicsFile is the name of the file in the data directory that holds the run-time changes to the configured topics.
const topicsFile = "topics.json"

// topicChanges is the difference between two lists of topics, and the content of topicsFile.
type topicChanges struct {
	Joined []string `json:"joined,omitempty"`
	Left   []string `json:"left,omitempty"`
}

// topicDifference returns the changes that turn from into to.
func topicDifference(from, to []string) topicChanges {
	return topicChanges{Joined: exceptTopics(to, from...), Left: exceptTopics(from, to...)}
}

// applyTo returns a changed copy of topics.
func (c topicChanges) applyTo(topics []string) []string {
	topics = exceptTopics(topics, c.Left...)
	for _, name := range c.Joined {
		if !slices.Contains(topics, name) {
			topics = append(topics, name)
		}
	}
	return topics
}

func exceptTopics(topics []string, removed ...string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return slices.Contains(removed, name) })
}

// storeTopics makes the next start with the configured topics use current. Without a difference there is no file.
func (n *Node) storeTopics(configured, current []string) error {
	diff := topicDifference(configured, current)
	return n.storeChanges(topicsFile, diff, len(diff.Joined)+len(diff.Left) > 0)
}

// storeChanges writes changes as JSON to a file in the data directory, or removes the file if there are none.
func (n *Node) storeChanges(file string, changes any, some bool) error {
	if n.cfg.inMemory() {
		return nil
	}
	text, err := json.Marshal(changes)
	if err != nil {
		return err
	}
	path := filepath.Join(n.cfg.DataDir, file)
	if some {
		err = atomicfile.Write(path, append(text, '\n'))
	} else if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		err = atomicfile.SyncDir(n.cfg.DataDir)
	}
	if err != nil {
		return StorageError(n.cfg.DataDir, err)
	}
	return nil
}

// loadTopics returns the configured topics with the stored changes. A damaged file is an error, because this node may be the only
// holder of a topic that it lists.
func (n *Node) loadTopics() ([]string, error) {
	configured := n.cfg.Network.Topics
	if n.cfg.inMemory() {
		return configured, nil
	}
	path := filepath.Join(n.cfg.DataDir, topicsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return configured, nil
	}
	var stored topicChanges
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	stored.Left = exceptTopics(stored.Left, configured[0], n.cfg.Consensus.Topic)
	topics := stored.applyTo(configured)
	if err == nil {
		err = checkTopics(topics)
	}
	if err != nil {
		return nil, NewError(CodeBadConfig, err, fmt.Sprintf("cannot apply the topics in %s: %v", path, err),
			"correct the file, or remove it and join the topics again; their state stays in the store")
	}
	if left := exceptTopics(configured, topics...); len(left) > 0 {
		n.log.Warn("configured topics were left at run time; 'p2pnode topics join' joins them again", "topics", left)
	}
	return topics, nil
}
