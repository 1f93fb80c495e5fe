package deploy_test

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"sigs.k8s.io/yaml"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

const (
	runbooks    = "../docs/runbooks"
	runbookBase = "https://github.com/lookupd/lookupd/blob/main/docs/runbooks/"
)

// rule is an alerting rule. TestAlertsFire has promtool validate the file.
type rule struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

func rules(t *testing.T) []rule {
	t.Helper()
	var file struct {
		Groups []struct {
			Name  string
			Rules []rule
		} `json:"groups"`
	}
	if err := yaml.UnmarshalStrict([]byte(read(t, "prometheus/alerts.yml")), &file); err != nil {
		t.Fatal(err)
	}
	if len(file.Groups) != 1 {
		t.Fatalf("%d groups", len(file.Groups))
	}
	return file.Groups[0].Rules
}

func TestEveryAlertLinksToItsRunbook(t *testing.T) {
	for _, r := range rules(t) {
		page, ours := strings.CutPrefix(r.Annotations["runbook_url"], runbookBase)
		if _, err := os.Stat(filepath.Join(runbooks, page)); !ours || page != r.Alert+".md" || err != nil {
			t.Errorf("%s has the runbook_url %q (%v)", r.Alert, r.Annotations["runbook_url"], err)
		}
	}
}

// promtool reads rules as Prometheus does, and has tests of what fires.
func TestAlertsFire(t *testing.T) {
	promtool := tool(t, "promtool")
	for _, args := range [][]string{{"check", "config", "prometheus.yml"}, {"test", "rules", "alerts_test.yml"}} {
		if out, err := run(t, "prometheus", promtool, args...); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// dashboardQueries returns all that Grafana would send.
func dashboardQueries(t *testing.T) []string {
	t.Helper()
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
		Templating  struct{ List []struct{ Query string } }
		Annotations struct{ List []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, "grafana/lookupd.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	var queries []string
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			queries = append(queries, target.Expr)
		}
	}
	for _, v := range dashboard.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.*), \w+\)$`).FindStringSubmatch(v.Query); m != nil {
			queries = append(queries, m[1])
		}
	}
	if len(queries) < 20 {
		t.Fatalf("%d queries", len(queries))
	}
	return queries
}

// Every metric that alerts, dashboard and documents name is on the /metrics of a
// real cluster, with these labels.
func TestMetricsExist(t *testing.T) {
	t.Parallel()
	shown, types := liveMetrics(t)
	t.Run("reference", func(t *testing.T) { checkMetricsPage(t, shown, types) })
	var queries []string
	for _, r := range rules(t) {
		queries = append(queries, r.Expr)
	}
	for _, query := range append(queries, dashboardQueries(t)...) {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(query)
		if err != nil {
			t.Errorf("%s: %v", query, err)
			continue
		}
		for _, selector := range parser.ExtractSelectors(expr) {
			checkSelector(t, shown, query, selector)
		}
		parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
			if a, ok := node.(*parser.AggregateExpr); ok {
				checkGrouping(t, shown, query, a)
			}
			return nil
		})
	}
	names := regexp.MustCompile("`((?:lookupd|raft|memberlist)_[a-zA-Z_]+)")
	documents, err := filepath.Glob("../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	more, err := filepath.Glob(runbooks + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(documents, more...) {
		for _, m := range names.FindAllStringSubmatch(read(t, path), -1) {
			if shown[m[1]] == nil {
				t.Errorf("%s names %s, which no peer shows", path, m[1])
			}
		}
	}
}

// checkMetricsPage compares docs/metrics.md with a scrape. It also searches the source, because some metrics are
// exported only after a rare event.
func checkMetricsPage(t *testing.T, shown map[string]map[string]bool, types map[string]string) {
	rows := testutil.TableRows(t, "../docs/metrics.md")
	for _, name := range slices.AppendSeq(metricsInSource(t), maps.Keys(types)) {
		if strings.HasPrefix(name, "lookupd_") && rows[name] == nil {
			t.Errorf("docs/metrics.md lacks the metric %s", name)
		}
	}
	for name, cells := range rows {
		documented := cells[0] + " " + strings.ReplaceAll(cells[1], "`", "")
		exported := types[name] + " " + strings.Join(slices.Sorted(maps.Keys(shown[name])), ", ")
		if documented != exported {
			t.Errorf("docs/metrics.md describes %s as %q, but peers export %q", name, documented, exported)
		}
	}
}

// metricsInSource returns the names of the metrics in the packages from which the daemon is built.
func metricsInSource(t *testing.T) (names []string) {
	t.Helper()
	const ownFiles = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	list := exec.Command("go", "list", "-C", "..", "-deps", "-f", ownFiles, "./cmd/lookupd")
	list.Stderr = os.Stderr
	files, err := list.Output()
	must(t, err)
	literal := regexp.MustCompile(`"(lookupd_[a-z_]+)"`)
	for file := range strings.Lines(string(files)) {
		for _, match := range literal.FindAllStringSubmatch(read(t, strings.TrimSuffix(file, "\n")), -1) {
			names = append(names, match[1])
		}
	}
	if len(names) == 0 {
		t.Fatalf("these files define no metric:\n%s", files)
	}
	return names
}

// Prometheus adds these to everything that it scrapes.
var scrapeLabels = []string{"job", "instance"}

func checkSelector(t *testing.T, shown map[string]map[string]bool, query string, selector []*labels.Matcher) {
	t.Helper()
	var name string
	for _, m := range selector {
		if m.Name == model.MetricNameLabel {
			name = m.Value
		}
	}
	if name == "up" { // Prometheus makes it, for each target
		return
	}
	if shown[name] == nil {
		t.Errorf("%s: no peer shows %s", query, name)
		return
	}
	for _, m := range selector {
		if m.Name != model.MetricNameLabel && !slices.Contains(scrapeLabels, m.Name) && !shown[name][m.Name] {
			t.Errorf("%s: %s has no label %s", query, name, m.Name)
		}
	}
}

func checkGrouping(t *testing.T, shown map[string]map[string]bool, query string, a *parser.AggregateExpr) {
	t.Helper()
	for _, label := range a.Grouping {
		known := slices.Contains(scrapeLabels, label)
		for _, selector := range parser.ExtractSelectors(a.Expr) {
			for _, m := range selector {
				known = known || m.Name == model.MetricNameLabel && shown[m.Value][label]
			}
		}
		if !known {
			t.Errorf("%s: nothing has the label %s", query, label)
		}
	}
}

// startCluster starts three peers with certificates and any additional flags.
func startCluster(ctx context.Context, t *testing.T, flags ...string) *supervisor.Cluster {
	t.Helper()
	dir := t.TempDir()
	if out, err := run(t, "", filepath.Join(bin, "lookupctl"), "secrets", "init", dir+"/secrets"); err != nil {
		t.Fatal(err, out)
	}
	ports, err := testutil.FreePeerPorts(3)
	if err != nil {
		t.Fatal(err)
	}
	group := supervisor.NewGroup()
	t.Cleanup(func() { _ = group.KillAll() })
	flags = append(flags,
		"-peer-tls-cert", dir+"/secrets/peer.pem", "-peer-tls-key", dir+"/secrets/peer-key.pem",
		"-peer-tls-root-ca-file", dir+"/secrets/ca.pem", "-gossip-key-file", dir+"/secrets/gossip.key")
	cluster := group.NewCluster(supervisor.ClusterConfig{
		Path: filepath.Join(bin, "lookupd"), Dir: dir, Ports: ports, Args: flags,
	})
	if err := cluster.Start(ctx); err != nil {
		t.Fatal(err)
	}
	return cluster
}

func fetch(ctx context.Context, t *testing.T, p *supervisor.Peer, path string) string {
	t.Helper()
	status, body, err := supervisor.Get(ctx, p.URL(path))
	if err != nil || status != http.StatusOK {
		t.Fatalf("%s of %s: %d %v", path, p.Name(), status, err)
	}
	return string(body)
}

// liveMetrics exercises a real cluster and returns the labels and the type of each metric that its peers export.
func liveMetrics(t *testing.T) (shown map[string]map[string]bool, types map[string]string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cluster := startCluster(ctx, t)
	create := []string{"-a", cluster.Peers[0].HTTPAddress(), "topic", "create", "x"}
	if out, err := run(t, "", filepath.Join(bin, "lookupctl"), create...); err != nil {
		t.Fatal(err, out)
	}
	shown, types = map[string]map[string]bool{}, map[string]string{}
	sample := regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})? `)
	label := regexp.MustCompile(`([a-zA-Z_]+)="(?:[^"\\]|\\.)*"`)
	for _, p := range cluster.Peers {
		fetch(ctx, t, p, "/lookup?topic=x")
		fetch(ctx, t, p, "/topics?consistency=stale")
		for line := range strings.Lines(fetch(ctx, t, p, "/metrics")) {
			if declaration, ok := strings.CutPrefix(line, "# TYPE "); ok {
				name, kind, _ := strings.Cut(strings.TrimSpace(declaration), " ")
				types[name] = kind
			}
			m := sample.FindStringSubmatch(line)
			if m == nil {
				continue
			}
			if shown[m[1]] == nil {
				shown[m[1]] = map[string]bool{}
			}
			// Documents name histograms and summaries as a whole.
			shown[strings.TrimSuffix(m[1], "_count")] = shown[m[1]]
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				shown[m[1]][l[1]] = true
			}
		}
	}
	return shown, types
}
