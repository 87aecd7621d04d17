package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// These tests run the examples in docs/containers with podman on a lab host. They emulate the orchestrator, and run the
// containers as the examples specify.

const examples = "../../docs/containers"

// A node on another machine joins through the port that the container host publishes.
func TestComposeExampleIsReachedFromOutside(t *testing.T) {
	t.Parallel()
	reserveContainerDNS(t)
	e := newEngine(t, 2)
	need.Programs(t, "podman-compose")
	machine := e.lab.Addr(0).String()
	e.env = append(e.env, "PUBLIC_IP="+machine)
	up := func(service string) {
		e.run("podman-compose", "-p", "example", "-f", filepath.Join(examples, "compose.yaml"), "up", "-d", "--no-build", service)
	}
	up("gate")
	e.p2pnode("example_gate_1", "wait ready")
	e.env = append(e.env, "INVITE="+e.p2pnode("example_gate_1", documentedInvite(t, "gate")))
	up("node")
	invite := e.p2pnode("example_gate_1", "access invite --addr "+machine+":4747")

	home := t.TempDir()
	outside := command(t.Context(), e.program, "--home", home, "run", "--name", "outside", "--invite", invite)
	require.NoError(t, e.lab.Start(1, outside))
	t.Cleanup(func() { _ = outside.Wait() })
	on := func(args ...string) string {
		out, err := command(t.Context(), e.program, append([]string{"--home", home, "--timeout", "1m"}, args...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	t.Cleanup(func() { _ = outside.Process.Signal(os.Interrupt) })
	on("wait", "ready")
	on("wait", "members=3")
	on("state", "set", "color", "teal", "--wait", "all")
	require.Equal(t, "teal", strings.TrimSpace(e.run("podman", "exec", "example_node_1", "/p2pnode", "state", "get", "color")))
	require.Contains(t, on("members", "gate"), machine, "others are told the address of the machine")
	require.Contains(t, e.p2pnode("example_node_1", "health"), "admitted as member")
}

// documentedInvite returns the arguments with which the README of the examples makes an invite in a container.
func documentedInvite(t *testing.T, container string) string {
	found := regexp.MustCompile(container + `(?: --)? /p2pnode (access invite [^|)]*)`).FindStringSubmatch(readDoc(t, "containers/README.md"))
	require.NotNil(t, found)
	return found[1]
}

func TestKubernetesExampleFormsAPrivateNetwork(t *testing.T) {
	t.Parallel()
	reserveContainerDNS(t)
	e := newEngine(t, 1)
	authority, members := readStatefulSets(t)
	e.run("podman", "network", "create", authority.Spec.ServiceName)
	first := e.runPod(authority, 0, nil)
	e.p2pnode(first, "wait ready")
	secrets := map[secretKey]string{{"p2pnode-invite", "token"}: e.p2pnode(first, documentedInvite(t, first)) + "\n"}
	pods := map[string]*statefulSet{first: authority}
	for i := range members.Spec.Replicas {
		pod := e.runPod(members, i, secrets)
		e.p2pnode(pod, "wait ready") // by default, Kubernetes starts the next pod only then
		pods[pod] = members
	}
	for pod, set := range pods {
		e.p2pnode(pod, fmt.Sprint("wait members=", len(pods)))
		require.Contains(t, e.p2pnode(pod, "health"), "admitted as")
		for _, p := range []httpProbe{set.container().LivenessProbe, set.container().ReadinessProbe} {
			require.Equal(t, http.StatusOK, e.get(pod, p), "%s of %s", p.HTTPGet.Path, pod)
		}
	}
}

var containerDNS sync.Mutex

// reserveContainerDNS waits until no other test resolves the names of containers. Podman runs one DNS server for the whole machine,
// in the network namespace of the first engine that needs it.
func reserveContainerDNS(t *testing.T) {
	containerDNS.Lock()
	t.Cleanup(containerDNS.Unlock)
}

// engine runs podman on the first host of a lab, with its own images, containers and networks.
type engine struct {
	t       *testing.T
	lab     *lab.Lab
	env     []string
	dir     string // removed after the containers
	program string // the p2pnode binary that is in the image
}

// newEngine builds the image p2pnode from docs/containers/Dockerfile. It skips the test if containers cannot run.
func newEngine(t *testing.T, hosts int) *engine {
	t.Helper()
	if testing.Short() {
		t.Skip("builds an image and runs containers")
	}
	need.Programs(t, "podman")
	dir, err := os.MkdirTemp("", "pods") // podman needs a short path
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	e := &engine{t: t, lab: newLab(t, hosts), dir: dir, program: filepath.Join(dir, "image", "p2pnode")}
	e.env = append(os.Environ(), "CONTAINERS_CONF="+e.write(dir, "containers.conf", containersConf(dir)),
		"CONTAINERS_STORAGE_CONF="+e.write(dir, "storage.conf", storageConf(dir)))
	t.Cleanup(func() {
		for name := range strings.FieldsSeq(e.run("podman", "ps", "--all", "--format", "{{.Names}}")) {
			if t.Failed() {
				t.Logf("%s: %s", name, e.run("sh", "-c", `podman logs "$0" 2>&1`, name))
			}
		}
		e.run("podman", "rm", "--all", "--force", "--time", "0")
	})

	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", e.program, "../../cmd/p2pnode") // shares the deb's build cache
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	e.run("podman", "build", "--tag", "p2pnode", "--file", filepath.Join(examples, "Dockerfile"), filepath.Dir(e.program))
	if out, err := e.try("podman", "run", "--rm", "--network", "none", "p2pnode", "version"); err != nil {
		need.Missing(t, "no container runs here: %s", out)
	}
	return e
}

func (e *engine) write(dir, name, text string) string {
	e.t.Helper()
	file := filepath.Join(dir, name)
	require.NoError(e.t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// containersConf sets low limits on files and processes, because podman's defaults exceed what root may have in many
// containers. It keeps the locks in dir, because engines that start together race to create the default ones in shared
// memory.
func containersConf(dir string) string {
	return fmt.Sprintf(`
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
lock_type = "file"
tmp_dir = %q
volume_path = %q
[network]
network_config_dir = %q
`, filepath.Join(dir, "tmp"), filepath.Join(dir, "volumes"), filepath.Join(dir, "networks"))
}

func storageConf(dir string) string {
	return fmt.Sprintf("[storage]\ndriver = \"vfs\"\ngraphroot = %q\nrunroot = %q\n", filepath.Join(dir, "storage"), filepath.Join(dir, "run"))
}

// run runs a program on the container host, and returns its output.
func (e *engine) run(program string, args ...string) string {
	e.t.Helper()
	out, err := e.try(program, args...)
	require.NoError(e.t, err, "%s %s: %s", program, strings.Join(args, " "), out)
	return out
}

// p2pnode runs a command, given as one string of words, in a container of the image.
func (e *engine) p2pnode(container, words string) string {
	e.t.Helper()
	return strings.TrimSpace(e.run("podman", append([]string{"exec", container, "/p2pnode", "--timeout", "1m"}, strings.Fields(words)...)...))
}

func (e *engine) try(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Env = e.env
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := e.lab.Start(0, cmd); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return errs.String(), err
	}
	return out.String(), nil
}

// statefulSet holds the StatefulSet fields that the test emulates. Any other field is an error, so that everything in
// the example is tested.
type statefulSet struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Metadata   struct{ Name string }
	Spec       struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Selector    struct {
			MatchLabels map[string]string `yaml:"matchLabels"`
		}
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct {
				Containers      []container
				SecurityContext struct {
					RunAsNonRoot        bool   `yaml:"runAsNonRoot"`
					FSGroup             int    `yaml:"fsGroup"`
					FSGroupChangePolicy string `yaml:"fsGroupChangePolicy"`
				} `yaml:"securityContext"`
			}
		}
		VolumeClaimTemplates []struct {
			Metadata struct{ Name string }
			Spec     struct {
				AccessModes []string `yaml:"accessModes"`
				Resources   struct{ Requests struct{ Storage string } }
			}
		} `yaml:"volumeClaimTemplates"`
	}
}

type container struct {
	Name, Image     string
	Env             []variable
	LivenessProbe   httpProbe `yaml:"livenessProbe"`
	ReadinessProbe  httpProbe `yaml:"readinessProbe"`
	SecurityContext struct {
		AllowPrivilegeEscalation bool `yaml:"allowPrivilegeEscalation"`
		ReadOnlyRootFilesystem   bool `yaml:"readOnlyRootFilesystem"`
		Capabilities             struct{ Drop []string }
	} `yaml:"securityContext"`
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
		ReadOnly  bool   `yaml:"readOnly"`
	} `yaml:"volumeMounts"`
}

type variable struct {
	Name, Value string
	ValueFrom   struct {
		SecretKeyRef secretKey `yaml:"secretKeyRef"`
	} `yaml:"valueFrom"`
}

type secretKey struct{ Name, Key string }

type httpProbe struct {
	HTTPGet struct {
		Path string
		Port int
	} `yaml:"httpGet"`
}

func (s *statefulSet) container() *container { return &s.Spec.Template.Spec.Containers[0] }

// readStatefulSets reads the example, whose first document is the service that gives the pods their names.
func readStatefulSets(t *testing.T) (authority, members *statefulSet) {
	t.Helper()
	f, err := os.Open(filepath.Join(examples, "kubernetes.yaml"))
	require.NoError(t, err)
	defer f.Close()
	d := yaml.NewDecoder(f)
	var service struct {
		Kind     string
		Metadata struct{ Name string }
		Spec     struct{ Selector map[string]string }
	}
	require.NoError(t, d.Decode(&service))
	d.KnownFields(true)
	next := func() *statefulSet {
		var s statefulSet
		require.NoError(t, d.Decode(&s))
		require.Equal(t, []string{"Service", "apps/v1 StatefulSet"}, []string{service.Kind, s.APIVersion + " " + s.Kind})
		require.Equal(t, service.Metadata.Name, s.Spec.ServiceName)
		require.Subset(t, s.Spec.Template.Metadata.Labels, service.Spec.Selector)
		require.Equal(t, s.Spec.Selector.MatchLabels, s.Spec.Template.Metadata.Labels)
		require.Len(t, s.Spec.Template.Spec.Containers, 1)
		return &s
	}
	return next(), next()
}

// runPod does what a cluster does for one pod of the set: its name, its volumes, its environment. It returns the name.
func (e *engine) runPod(s *statefulSet, ordinal int, secrets map[secretKey]string) string {
	e.t.Helper()
	c, pod := s.container(), fmt.Sprint(s.Metadata.Name, "-", ordinal)
	args := []string{"run", "--detach", "--name", pod, "--hostname", pod, "--network", s.Spec.ServiceName,
		"--network-alias", s.Spec.ServiceName, "--network-alias", pod + "." + s.Spec.ServiceName,
		fmt.Sprint("--read-only=", c.SecurityContext.ReadOnlyRootFilesystem), "--read-only-tmpfs=false"}
	if !c.SecurityContext.AllowPrivilegeEscalation {
		args = append(args, "--security-opt", "no-new-privileges")
	}
	for _, capability := range c.SecurityContext.Capabilities.Drop {
		args = append(args, "--cap-drop", capability)
	}
	security := s.Spec.Template.Spec.SecurityContext
	if security.RunAsNonRoot {
		require.Regexp(e.t, `^[1-9]\d*(:\d+)?\s*$`, e.run("podman", "image", "inspect", "--format", "{{.Config.User}}", c.Image))
	}
	require.Equal(e.t, "OnRootMismatch", security.FSGroupChangePolicy, "the default policy would change the mode of the key at each restart")
	args = append(args, "--group-add", strconv.Itoa(security.FSGroup))
	sources := map[string]string{}
	for _, v := range s.Spec.VolumeClaimTemplates { // a new volume belongs to root and the fsGroup
		dir := filepath.Join(e.dir, v.Metadata.Name+"-"+pod)
		require.NoError(e.t, os.Mkdir(dir, 0o700))
		require.NoError(e.t, os.Chown(dir, 0, security.FSGroup))
		require.NoError(e.t, os.Chmod(dir, os.ModeSetgid|0o775))
		sources[v.Metadata.Name] = dir
	}
	for _, m := range c.VolumeMounts {
		mode := "rw"
		if m.ReadOnly {
			mode = "ro"
		}
		require.Contains(e.t, sources, m.Name)
		args = append(args, "--volume", sources[m.Name]+":"+m.MountPath+":"+mode)
	}
	for _, v := range c.Env {
		if ref := v.ValueFrom.SecretKeyRef; ref.Name != "" {
			require.Contains(e.t, secrets, ref)
			v.Value = secrets[ref]
		}
		args = append(args, "--env", v.Name+"="+v.Value)
	}
	e.run("podman", append(args, c.Image)...)
	return pod
}

// get sends a probe's HTTP request to a pod from its host, and returns the status code.
func (e *engine) get(pod string, p httpProbe) int {
	e.t.Helper()
	ip := e.run("podman", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", pod)
	var r *http.Response
	ask := func() error { // runs on the lab's thread, so it must return errors instead of failing the test
		conn, err := net.Dial("tcp", net.JoinHostPort(strings.TrimSpace(ip), strconv.Itoa(p.HTTPGet.Port)))
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET "+p.HTTPGet.Path+" HTTP/1.0\r\n\r\n"); err != nil {
			return err
		}
		r, err = http.ReadResponse(bufio.NewReader(conn), nil)
		return err
	}
	var err error
	require.NoError(e.t, e.lab.Do(0, func() { err = ask() }))
	require.NoError(e.t, err)
	return r.StatusCode
}
