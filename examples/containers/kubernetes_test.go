package containers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// manifest is kubernetes.yaml in one namespace.
type manifest struct {
	service core.Service
	budget  policy.PodDisruptionBudget
	set     apps.StatefulSet
	text    []byte

	configMaps map[string]string // what the operator has created, by "name/key"
}

// optionalLine matches the beginning of a line that users may uncomment. Prose has exactly one space after the sign.
var optionalLine = regexp.MustCompile(`(?m)^( +)#(\S|  )`)

// read decodes the manifest with all its optional parts.
func read(t *testing.T) *manifest {
	t.Helper()
	text, err := os.ReadFile("kubernetes.yaml")
	testenv.Must(t, err)
	for optionalLine.Match(text) {
		text = optionalLine.ReplaceAll(text, []byte("$1$2"))
	}
	return decode(t, text)
}

// decode decodes a manifest. Names that Kubernetes does not know are errors.
func decode(t *testing.T, text []byte) *manifest {
	t.Helper()
	documents := bytes.Split(text, []byte("\n---\n"))
	m := &manifest{text: text}
	objects := []any{&m.service, &m.budget, &m.set}
	if len(documents) != len(objects) {
		t.Fatalf("%d documents, not %d", len(documents), len(objects))
	}
	for i, o := range objects {
		testenv.Must(t, yaml.UnmarshalStrict(documents[i], o))
	}
	return m
}

// What belongs together has the same names.
func TestManifest(t *testing.T) {
	m := read(t)
	for what, kind := range map[string]string{"v1 Service": m.service.APIVersion + " " + m.service.Kind,
		"policy/v1 PodDisruptionBudget": m.budget.APIVersion + " " + m.budget.Kind, "apps/v1 StatefulSet": m.set.APIVersion + " " + m.set.Kind} {
		if kind != what {
			t.Errorf("%s is decoded as %s", kind, what)
		}
	}
	labels := fmt.Sprint(m.set.Spec.Template.Labels)
	for what, selector := range map[string]map[string]string{"service": m.service.Spec.Selector, "budget": m.budget.Spec.Selector.MatchLabels,
		"set": m.set.Spec.Selector.MatchLabels} {
		if fmt.Sprint(selector) != labels {
			t.Errorf("the %s selects %v, and the pods have %s", what, selector, labels)
		}
	}
	if m.set.Spec.ServiceName != m.service.Name || m.service.Spec.ClusterIP != core.ClusterIPNone || !m.service.Spec.PublishNotReadyAddresses {
		t.Errorf("pods that start do not find each other: %+v", m.service.Spec)
	}
	kv := m.set.Spec.Template.Spec.Containers[1]
	if get := kv.ReadinessProbe.HTTPGet; get.Path != "/readyz" || kv.Command[slices.Index(kv.Command, "-http")+1] != ":"+get.Port.String() {
		t.Errorf("the probe %+v does not ask the replica %q", get, kv.Command)
	}
}

func TestContainersAreTaggedRestrictedAndRequestCPU(t *testing.T) {
	spec := read(t).set.Spec.Template.Spec
	if s := spec.SecurityContext; s.SeccompProfile == nil || s.SeccompProfile.Type != core.SeccompProfileTypeRuntimeDefault || !*s.RunAsNonRoot {
		t.Errorf("a restricted namespace refuses the pods: %v", s)
	}
	for _, c := range spec.Containers {
		if s := c.SecurityContext; s == nil || *s.AllowPrivilegeEscalation || !slices.Contains(s.Capabilities.Drop, "ALL") {
			t.Errorf("a restricted namespace refuses %s: %v", c.Name, s)
		}
		if _, tag, _ := strings.Cut(c.Image, ":"); tag == "" || tag == "latest" {
			t.Errorf("an update would not replace the image %s", c.Image)
		}
		if c.Resources.Requests.Cpu().IsZero() || !c.Resources.Limits.Cpu().IsZero() {
			t.Errorf("%s needs a CPU request and no limit: %v", c.Name, c.Resources)
		}
	}
}

// A rolling update can stop a majority, which a service in memory does not survive. Kubernetes refuses an update that adds
// claims, so they must be there before the service is.
func TestServiceKeepsItsDataOnAClaimedVolume(t *testing.T) {
	text, err := os.ReadFile("kubernetes.yaml")
	testenv.Must(t, err)
	claims := decode(t, text).set.Spec.VolumeClaimTemplates
	if len(claims) != 1 {
		t.Fatalf("without its optional parts, the manifest has %d claims", len(claims))
	}
	containers := read(t).set.Spec.Template.Spec.Containers
	kv := containers[1].Command
	dir := kv[slices.Index(kv, "-data")+1]
	for _, c := range containers { // The daemon's container takes the backups.
		holdsDir := func(v core.VolumeMount) bool { return v.Name == claims[0].Name && filepath.Dir(dir) == v.MountPath }
		if !slices.ContainsFunc(c.VolumeMounts, holdsDir) {
			t.Errorf("%s mounts %v, and the service runs %q", c.Name, c.VolumeMounts, kv)
		}
	}
}

// pod is a running pod with one container.
type pod struct {
	*container
	spec *core.Container
}

// startPod starts a pod of the set as Kubernetes would. secret has the files of its only Secret.
func (m *manifest) startPod(t *testing.T, c *container, ordinal int, secret map[string][]byte) *pod {
	t.Helper()
	spec := &m.set.Spec.Template.Spec
	p := &pod{c, &spec.Containers[0]}
	group := int(*spec.SecurityContext.FSGroup)
	c.user = syscall.Credential{Uid: uint32(*spec.SecurityContext.RunAsUser), Gid: uint32(*spec.SecurityContext.RunAsGroup), Groups: []uint32{uint32(group)}}
	for _, e := range p.spec.Env {
		value := e.Value
		if e.ValueFrom != nil && e.ValueFrom.ConfigMapKeyRef != nil {
			ref := e.ValueFrom.ConfigMapKeyRef
			value = m.configMaps[ref.Name+"/"+ref.Key]
			if value == "" && (ref.Optional == nil || !*ref.Optional) {
				t.Fatalf("the pod does not start without the ConfigMap %s", ref.Name)
			} else if value == "" {
				continue
			}
		} else if e.ValueFrom != nil {
			if path := e.ValueFrom.FieldRef.FieldPath; path != "metadata.labels['"+apps.PodIndexLabel+"']" {
				t.Fatalf("%s: the test does not know %s", e.Name, path)
			}
			value = strconv.Itoa(ordinal)
		}
		c.env = append(c.env, e.Name+"="+value)
	}
	volumes := slices.Clone(spec.Volumes)
	for _, claim := range m.set.Spec.VolumeClaimTemplates {
		volumes = append(volumes, core.Volume{Name: claim.Name})
	}
	for _, mount := range p.spec.VolumeMounts {
		i := slices.IndexFunc(volumes, func(v core.Volume) bool { return v.Name == mount.Name })
		if i < 0 {
			t.Fatalf("there is no volume %s", mount.Name)
		}
		dir := c.mkdir(t, mount.MountPath, 0o777|os.ModeSetgid)
		testenv.Must(t, os.Chown(dir, 0, group))
		if v := volumes[i]; v.Secret != nil {
			for name, text := range secret {
				path := filepath.Join(dir, name)
				testenv.Must(t, os.WriteFile(path, text, os.FileMode(*v.Secret.DefaultMode)))
				testenv.Must(t, os.Chown(path, 0, group))
			}
		}
	}
	c.start(t, slices.Concat(p.spec.Command, p.spec.Args))
	return p
}

// get asks the pod by HTTP. The error has an answer that is not 200.
func (p *pod) get(port string, path string) error {
	for _, named := range p.spec.Ports {
		if named.Name == port {
			port = fmt.Sprint(named.ContainerPort)
		}
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, network, address string) (c net.Conn, err error) {
		if failed := p.host.Enter(func() { c, err = net.Dial(network, address) }); failed != nil {
			return nil, failed
		}
		return c, err
	}}}
	a, err := client.Get("http://" + net.JoinHostPort(p.host.IPv4.String(), port) + path)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return errors.New(a.Status)
	}
	return nil
}

func (p *pod) probe(probe *core.Probe) error {
	return p.get(probe.HTTPGet.Port.String(), probe.HTTPGet.Path)
}

// The pods of the manifest form a cluster. They are ready once they have met a majority, and Kubernetes never restarts them
// because others are missing.
func TestPodsFormACluster(t *testing.T) {
	t.Parallel()
	m := read(t)
	l := rig.Lab(t, int(*m.set.Spec.Replicas), 1)
	program := rig.Program(t)
	secret := newSecret(t, program)
	names := ""
	for _, h := range l.Hosts {
		names += fmt.Sprintf("%v %s\n", h.IPv4, m.service.Name)
	}
	var all []*container
	pods := map[*container]*pod{}
	for i := range l.Hosts {
		c := create(t, &l.Hosts[i], program)
		all, pods[c] = append(all, c), m.startPod(t, c, int(m.set.Spec.Ordinals.Start)+i, secret)
	}
	checkReadiness(t, all, names, false, func(c *container) error {
		p := pods[c]
		rig.Await(t, "the pod is not restarted", func() error { return p.probe(p.spec.LivenessProbe) })
		return p.probe(p.spec.ReadinessProbe)
	})
}

func newSecret(t *testing.T, program string) map[string][]byte {
	key := filepath.Join(t.TempDir(), "key")
	testenv.Output(t, exec.Command(program, "keygen", key))
	text, err := os.ReadFile(key)
	testenv.Must(t, err)
	return map[string][]byte{"key": text}
}

func TestOnlyANewClusterIsNamedAfterItsNamespace(t *testing.T) {
	t.Parallel()
	m := read(t)
	step := regexp.MustCompile(`create configmap (\S+) --from-literal=(\w+)=\$namespace`).FindStringSubmatch(string(m.text))
	if step == nil {
		t.Fatal("no step names the cluster")
	}
	l, program := rig.Lab(t, 2, 1), rig.Program(t)
	wantName := func(host int, name string) {
		p := m.startPod(t, create(t, &l.Hosts[host], program), 1, newSecret(t, program))
		rig.Await(t, "the cluster is named "+name, func() error {
			out, _ := p.output(t, "stampede", "status", "--json") // it fails while members are missing
			if !strings.Contains(strings.ReplaceAll(out, " ", ""), `"cluster":"`+name+`"`) {
				return errors.New(out)
			}
			return nil
		})
	}
	wantName(0, "stampede")
	m.configMaps = map[string]string{step[1] + "/" + step[2]: "shop"}
	wantName(1, "shop")
}
