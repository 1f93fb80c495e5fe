// Package sandbox runs a test binary beside a Kubernetes cluster of three nodes, on one Linux host and as root.
//
// The binary starts itself again in new network, mount and PID namespaces. That process runs the control plane and
// the tests, and reaches pods and Services as a pod would. It starts the binary once more for each node, in namespaces
// of the node's own. No route leads to the host, and when the tests end, the kernel ends every process with them.
//
// The network has these addresses:
//
//	10.200.0.1     the API server, DNS and the tests
//	10.200.0.1N    node N
//	10.244.N.0/24  the pods of node N
//	10.96.0.0/16   the Services
//
// NetworkPolicies are accepted, but not enforced.
package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Nodes is the number of nodes. Their names are node1, node2 and so on.
const Nodes = 3

// These variables tell a process that the sandbox has started what it is.
const (
	stateEnv = "LOOKUPD_SANDBOX_STATE"
	nodeEnv  = "LOOKUPD_SANDBOX_NODE"
)

// Config describes a sandbox.
type Config struct {
	// Bin is the absolute path of a directory with kube and the CNI plugins ptp, host-local and loopback.
	// The cluster's logs go into its subdirectory log, and stay there.
	Bin string
	// Prepare runs first, on the host. It writes the images that the nodes need into dir, as *.tar files of
	// "docker save". One of them must be PauseImage. The directory is deleted at the end.
	Prepare func(dir string) error
	// Run runs inside the sandbox once all nodes are ready, and returns the exit code.
	Run func(c *Cluster) int
}

// PauseImage is the image of the process that holds a pod's namespaces.
const PauseImage = "test.invalid/pause:1"

// Main is the body of a TestMain. It does not return.
func Main(cfg Config) {
	code, err := 0, error(nil)
	paths := paths{bin: cfg.Bin, state: os.Getenv(stateEnv)}
	switch node, _ := strconv.Atoi(os.Getenv(nodeEnv)); {
	case node > 0:
		err = runNode(paths, node)
	case paths.state != "":
		var c *Cluster
		if c, err = startCluster(paths); err == nil {
			code = cfg.Run(c)
		}
	default:
		err = runOnHost(cfg)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "sandbox: %v\nThe cluster's logs are in %s.\n", err, paths.log(""))
		code = 1
	}
	os.Exit(code)
}

// runOnHost runs the sandbox, and then removes what it has left on the host: files and cgroups.
func runOnHost(cfg Config) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("it needs root")
	}
	for _, program := range []string{"containerd", "ctr", "runc", "ip", "iptables", "mount", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	state, err := os.MkdirTemp("", "lookupd-kubernetes-")
	if err != nil {
		return err
	}
	paths := paths{bin: cfg.Bin, state: state}
	defer func() { err = errors.Join(err, removeCgroups(paths.cgroup()), os.RemoveAll(state)) }()
	if err := os.RemoveAll(paths.log("")); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(paths.log(""), 0o755), cfg.Prepare(state)); err != nil {
		return err
	}
	if err := errors.Join(createCgroups(paths.cgroup()), delegateControllers(paths.cgroup())); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Env = []string{"PATH=" + paths.file("bin") + ":" + os.Getenv("PATH"), "HOME=" + state, stateEnv + "=" + state}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS,
	}
	return cmd.Run()
}

// paths locates the files that the processes of a sandbox share.
type paths struct{ bin, state string }

func (p paths) file(name string) string { return filepath.Join(p.state, name) }
func (p paths) log(name string) string  { return filepath.Join(p.bin, "log", name) }
func (p paths) cgroup() string          { return filepath.Base(p.state) }

// start starts a process that runs until its PID namespace ends, and appends its output to a log.
func (p paths) start(log string, cmd *exec.Cmd) error {
	file, err := os.OpenFile(p.log(log+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	cmd.Stdout, cmd.Stderr = file, file
	return cmd.Start()
}

// shell runs the lines of a script, and stops at the first that fails.
func shell(format string, args ...any) error {
	if out, err := exec.Command("sh", "-exc", fmt.Sprintf(format, args...)).CombinedOutput(); err != nil {
		return fmt.Errorf("%w:\n%s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Poll calls try until it succeeds, and returns its last error after the timeout.
func Poll(timeout time.Duration, try func() error) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(500 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
