package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// BenchmarkTemplateDelay is the time from the start of a write on one node until consul-template on another has rendered it. Consul
// has one server, which takes the write and keeps it in memory only, and two clients. The rounds alternate between the two systems.
func BenchmarkTemplateDelay(b *testing.B) {
	need.Programs(b, "consul", "consul-template")
	server, serf := startConsul(b, "n1")
	join := fmt.Sprintf(`server = false, data_dir = "data", retry_join = ["127.0.0.1:%d"], retry_interval = "1s"`, serf)
	startConsul(b, "n2", join)
	agent, _ := startConsul(b, "n3", join)
	listener := reserveAddress(b)
	n := consulNet{upEach(b, "", "", consulSettings(listener)), listener}
	n.expect("serfHealth", func() string { return bodyOf("http://" + agent + "/v1/health/node/n3") })

	timer := func(reader string, write func(value string)) func(value string) time.Duration {
		cmd := startThirdParty(b, map[string]string{"in": `{{key "app/a"}}`}, "consul-template", "-consul-addr="+reader, "-template=in:out")
		return func(value string) time.Duration {
			time.Sleep(300 * time.Millisecond) // consul-template limits its rate of requests
			began := time.Now()
			write(value)
			require.Eventually(b, func() bool {
				out, _ := os.ReadFile(filepath.Join(cmd.Dir, "out"))
				return string(out) == value
			}, time.Minute, time.Millisecond)
			return time.Since(began)
		}
	}
	writer := n.client("n1")
	own := timer(listener, func(value string) {
		_, err := writer.Set(b.Context(), "app/a", []byte(value), api.WriteOptions{})
		require.NoError(b, err)
	})
	theirs := timer(agent, func(value string) { askConsul(b, server, "PUT kv/app/a "+value) })
	own("first")
	theirs("first")
	var ownDelays, theirDelays []time.Duration
	for i := 0; b.Loop(); i++ {
		ownDelays, theirDelays = append(ownDelays, own(fmt.Sprint(i))), append(theirDelays, theirs(fmt.Sprint(i)))
	}
	report(b, "p2pnode", ownDelays)
	report(b, "consul", theirDelays)
}
