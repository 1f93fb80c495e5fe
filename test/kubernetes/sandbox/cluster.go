package sandbox

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const (
	apiServer = "https://10.200.0.1:6443"
	// startTimeout bounds each step of the cluster's start, on a slow machine.
	startTimeout = 5 * time.Minute
	// volumes is the number of static volumes that stand in for a provisioner. None is used twice.
	volumes = 50
)

// Cluster is a running Kubernetes. kubectl and helm are on the PATH, and configured for it.
type Cluster struct {
	paths paths
	token string
	api   *http.Client
	nodes [Nodes + 1]*exec.Cmd // by number
}

// Dir returns the directory that Config.Prepare has filled.
func (c *Cluster) Dir() string { return c.paths.state }

// Get decodes an object or a list of the Kubernetes API. It is much cheaper than kubectl.
func (c *Cluster) Get(path string, into any) error {
	body, err := c.request(http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

func (c *Cluster) request(method, path, body string) ([]byte, error) {
	req, err := http.NewRequest(method, apiServer+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", "application/yaml")
	resp, err := c.api.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %.500s", method, path, resp.Status, text)
	}
	return text, err
}

func startCluster(paths paths) (*Cluster, error) {
	c := &Cluster{paths: paths, token: rand.Text()}
	for _, step := range []func() error{c.isolate, c.configure, c.startControlPlane, c.createVolumes} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	var names []string
	for n := 1; n <= Nodes; n++ {
		if err := c.StartNode(n); err != nil {
			return nil, err
		}
		names = append(names, "node/"+NodeName(n))
	}
	return c, Poll(startTimeout, func() error {
		return shell("kubectl wait --for=create --for=condition=Ready %s", strings.Join(names, " "))
	})
}

// isolate sets up the new namespaces. Names resolve as in a pod of the Kubernetes namespace nsq.
func (c *Cluster) isolate() error {
	resolvConf, err := filepath.EvalSymlinks("/etc/resolv.conf") // It may be a link into /run.
	if err != nil {
		return err
	}
	return shell(`
		mount -t proc proc /proc
		mount -t tmpfs tmpfs /run
		printf '%%s\n' 'nameserver 10.200.0.1' 'options ndots:5' \
			'search nsq.svc.cluster.local svc.cluster.local cluster.local' >/run/resolver
		[ -e %[1]s ] || install -D /dev/null %[1]s
		mount --bind /run/resolver %[1]s
		ip link set lo up
		ip link add br0 address 02:00:00:00:00:01 type bridge
		ip address add 10.200.0.1/24 dev br0
		ip link set br0 up
		echo 0 >/proc/sys/net/ipv4/ip_forward
		[ ! -d /proc/sys/net/bridge ] || echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables`, resolvConf)
}

// corefile caches records and their absence for 30 s, as kubeadm's does. Other names do not exist.
const corefile = `cluster.local {
	errors
	kubernetes cluster.local {
		kubeconfig .kube/config
		ttl 30
	}
	cache 30
	loadbalance
}
. {
	template ANY ANY {
		rcode NXDOMAIN
	}
}
`

const kubeconfig = `apiVersion: v1
kind: Config
current-context: sandbox
contexts: [{name: sandbox, context: {cluster: sandbox, user: admin}}]
clusters: [{name: sandbox, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
`

// configure writes the control plane's files. One key and one token serve all components.
func (c *Cluster) configure() error {
	err := shell(`
		cd %s
		mkdir bin .kube
		for name in etcd kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl coredns helm
		do ln -s %s/kube bin/$name; done
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=kubernetes \
			-addext subjectAltName=IP:10.200.0.1 -keyout key.pem -out cert.pem
		openssl pkey -in key.pem -pubout -out public.pem`, c.paths.state, c.paths.bin)
	if err != nil {
		return err
	}
	cert, err := os.ReadFile(c.paths.file("cert.pem"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	c.api = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return errors.Join(err, writeFiles(c.paths.state, map[string]string{
		"tokens.csv":   c.token + ",admin,admin,system:masters\n",
		"Corefile":     corefile,
		".kube/config": fmt.Sprintf(kubeconfig, apiServer, c.paths.file("cert.pem"), c.token),
	}))
}

func writeFiles(dir string, files map[string]string) (err error) {
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return err
}

func (c *Cluster) startControlPlane() error {
	start := func(line string) error {
		words := strings.Fields(line)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = c.paths.state
		return c.paths.start(words[0], cmd)
	}
	err := errors.Join(
		start("etcd --data-dir=/run/etcd --log-level=warn"),
		start(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.200.0.1
			--tls-cert-file=cert.pem --tls-private-key-file=key.pem --token-auth-file=tokens.csv
			--authorization-mode=AlwaysAllow --service-cluster-ip-range=10.96.0.0/16
			--service-account-issuer=https://kubernetes.default.svc --service-account-key-file=public.pem
			--service-account-signing-key-file=key.pem --kubelet-preferred-address-types=InternalIP
			--enable-priority-and-fairness=false`))
	if err != nil {
		return err
	}
	err = Poll(startTimeout, func() error {
		_, err := c.request(http.MethodGet, "/readyz", "")
		return err
	})
	if err != nil {
		return err
	}
	const common = " --kubeconfig=.kube/config --leader-elect=false --secure-port=0"
	return errors.Join(
		start(`kube-controller-manager --root-ca-file=cert.pem --service-account-private-key-file=key.pem
			--flex-volume-plugin-dir=/run/flex`+common),
		start("kube-scheduler"+common),
		start("coredns Corefile"))
}

const storageClass = `
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer`

// Unlike hostPath, a local volume honours fsGroup, as the disks of a cloud do. Every node can mount this one.
const volume = `
metadata: {name: volume-%d}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: standard
  local: {path: %q}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}`

func (c *Cluster) createVolumes() error {
	_, err := c.request(http.MethodPost, "/apis/storage.k8s.io/v1/storageclasses", storageClass)
	for i := 0; i < volumes && err == nil; i++ {
		dir := c.paths.file(fmt.Sprint("volumes/", i))
		if err = os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755); err == nil {
			_, err = c.request(http.MethodPost, "/api/v1/persistentvolumes", fmt.Sprintf(volume, i, dir))
		}
	}
	return err
}
