package sandbox

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
)

// NodeName returns the name of node n, counted from 1.
func NodeName(n int) string { return fmt.Sprint("node", n) }

// StartNode switches a node on. It keeps its disk from any earlier start.
func (c *Cluster) StartNode(n int) error {
	name := NodeName(n)
	if err := createCgroups(filepath.Join(c.paths.cgroup(), name)); err != nil {
		return err
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", nodeEnv, n))
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Unshareflags: syscall.CLONE_NEWNS,
	}
	connected, err := cmd.StdinPipe() // The node waits until this is closed.
	if err != nil {
		return err
	}
	defer connected.Close()
	if err := c.paths.start(name, cmd); err != nil {
		return err
	}
	c.nodes[n] = cmd
	// The tests reach Services through the kube-proxy of node1.
	return shell(`
		ip link add node%[1]d type veth peer name eth0 address 02:00:00:00:01:0%[1]d netns %[2]d
		ip link set node%[1]d master br0 up
		ip route replace 10.244.%[1]d.0/24 via 10.200.0.1%[1]d
		ip route replace 10.96.0.0/16 via 10.200.0.11`, n, cmd.Process.Pid)
}

// KillNode cuts a node's power: its link goes first, so that no connection is closed.
// Without node1, the tests cannot reach Services.
func (c *Cluster) KillNode(n int) error {
	if err := errors.Join(shell("ip link del %s", NodeName(n)), c.nodes[n].Process.Kill()); err != nil {
		return err
	}
	_ = c.nodes[n].Wait() // The error only says that the process was killed.
	return removeCgroups(filepath.Join(c.paths.cgroup(), NodeName(n)))
}

// runNode is the first process of a node. It returns only if the node cannot start.
func runNode(paths paths, n int) error {
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	if err := isolateNode(paths, n); err != nil {
		return err
	}
	if err := configureNode(paths, n); err != nil {
		return err
	}
	start := func(program string, args ...string) error {
		cmd := exec.Command(program, args...)
		cmd.Dir = paths.file(NodeName(n))
		return paths.start(NodeName(n)+"-"+program, cmd)
	}
	if err := start("containerd", "--config=containerd.toml"); err != nil {
		return err
	}
	err := Poll(startTimeout, func() error {
		return shell("for image in %s/*.tar; do ctr -n k8s.io images import $image; done", paths.state)
	})
	if err != nil {
		return err
	}
	config := "--kubeconfig=" + paths.file(".kube/config")
	err = errors.Join(
		start("kubelet", config, "--config=kubelet.yaml", fmt.Sprint("--node-ip=10.200.0.1", n),
			"--housekeeping-interval=60s"),
		// With these values, kube-proxy leaves the host's conntrack settings alone.
		start("kube-proxy", config, "--cluster-cidr=10.244.0.0/16", "--oom-score-adj=0", "--conntrack-max-per-core=0",
			"--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0"))
	// The first process of a PID namespace must reap orphans.
	for err == nil || errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(-1, nil, 0, nil)
	}
	return err
}

// isolateNode gives the node its own network, cgroups and disk. It cannot see the host's containers.
func isolateNode(paths paths, n int) error {
	err := shell(`
		mount -t proc proc /proc
		echo node%[1]d >/proc/sys/kernel/hostname
		ip link set lo up
		ip address add 10.200.0.1%[1]d/24 dev eth0
		ip link set eth0 up
		ip route add default via 10.200.0.1
		for m in $(seq %[2]d); do [ $m = %[1]d ] || ip route add 10.244.$m.0/24 via 10.200.0.1$m; done
		# As in most clusters, packets to the address of a deleted pod are dropped without an error.
		ip route add blackhole 10.244.%[1]d.0/24
		echo 1 >/proc/sys/net/ipv4/ip_forward

		mount -t tmpfs tmpfs /run
		mkdir -p %[3]s/lib %[3]s/cni %[4]s
		mount --bind %[3]s/lib /var/lib
		mount --bind %[4]s /var/log
		# The kubelet demands these values for the whole host. It sees files in their place.
		for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
			kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
			file=$(mktemp -p /run)
			echo ${setting#*=} >$file
			mount --bind $file /proc/sys/${setting%%=*}
		done`, n, Nodes, paths.file(NodeName(n)), paths.log(NodeName(n)))
	if err != nil {
		return err
	}
	if err := enterCgroupNamespace(filepath.Join(paths.cgroup(), NodeName(n))); err != nil {
		return err
	}
	return shell("mount --make-rshared /")
}

// enterCgroupNamespace makes a cgroup the root of all hierarchies for the processes that this goroutine starts.
func enterCgroupNamespace(name string) error {
	all, err := hierarchies()
	if err := errors.Join(err, joinCgroups(name)); err != nil {
		return err
	}
	runtime.LockOSThread() // A namespace belongs to a thread.
	if err := syscall.Unshare(syscall.CLONE_NEWCGROUP); err != nil {
		return err
	}
	script := "umount --recursive --lazy /sys; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs " + cgroupRoot
	for _, h := range all {
		script += fmt.Sprintf("; mkdir -p %[1]s; mount -t %[2]s -o %[3]s cgroup %[1]s", h.path, h.fsType, h.options)
	}
	if err := shell("%s", script); err != nil {
		return err
	}
	return errors.Join(createCgroups("init"), joinCgroups("init"), delegateControllers(""))
}

const cniConfig = `{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
	"ipam": {"type": "host-local", "subnet": "10.244.%d.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}`

const containerdConfig = `version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = %q
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = %q, conf_dir = %q}
`

// The kubelet neither changes the host's kernel settings, nor evicts pods because of the host's disk or memory.
const kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
clusterDNS: [10.200.0.1]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: %d
evictionHard: {memory.available: 0%%, nodefs.available: 0%%, nodefs.inodesFree: 0%%, imagefs.available: 0%%}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
volumePluginDir: /run/flex
`

func configureNode(paths paths, n int) error {
	dir := paths.file(NodeName(n))
	var openFiles syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &openFiles); err != nil {
		return err
	}
	return writeFiles(dir, map[string]string{
		"cni/pods.conflist": fmt.Sprintf(cniConfig, n),
		"containerd.toml":   fmt.Sprintf(containerdConfig, PauseImage, paths.bin, filepath.Join(dir, "cni")),
		"kubelet.yaml":      fmt.Sprintf(kubeletConfig, openFiles.Max),
	})
}
