package report

import (
	"fmt"
	"strings"
)

// The workloads of the part discovery-cost.
const (
	DiscoveryIdle  = "discovery, no nsqd changes"
	DiscoveryChurn = "discovery, 4 nsqds are replaced each second"
)

// The clients of the part discovery-cost. They take the place of the system in a Key.
const (
	NoClients  = "no clients"
	Connect    = "discovery.Connect"
	Producer   = "discovery.Producer"
	LongPoller = "go-nsq, ?wait=800ms"
)

// The lines of performance.md between which the cost of discovery is written.
const (
	discoveryBeginMark = "<!-- begin of what bench report writes about discovery -->"
	discoveryEndMark   = "<!-- end of what bench report writes about discovery -->"
)

func discoveryChart(r *Run) chart {
	traffic := func(title, workload string) barGroup {
		return barGroup{title, []bar{
			{Connect, lookupdColor, r.read(workload, Connect, Traffic)},
			{Producer, lookupdColor, r.read(workload, Producer, Traffic)},
			{"go-nsq", nsqColor, r.read(workload, LongPoller, Traffic)},
		}}
	}
	return chart{
		file: "discovery.svg", title: "Bytes per second that each client costs (lower is better)",
		groups: []barGroup{
			traffic("No nsqd changes", DiscoveryIdle), traffic("Four nsqds are replaced each second", DiscoveryChurn),
		},
		caption: "500 clients follow a topic with 200 nsqds. Package discovery watches, and go-nsq long-polls.",
	}
}

func discoveryMarkdown(r *Run) string {
	var b strings.Builder
	b.WriteString(discoveryChart(r).markdown())
	b.WriteString("\n| CPU of all three peers, share of one core | no nsqd changes | four are replaced each second |\n")
	b.WriteString("|---|---|---|\n")
	fmt.Fprintf(&b, "| Without clients | %s | - |\n", r.read(DiscoveryIdle, NoClients, Percent).text)
	for _, client := range []string{Connect, Producer, LongPoller} {
		fmt.Fprintf(&b, "| 500 of %s | %s | %s |\n",
			client, r.read(DiscoveryIdle, client, Percent).text, r.read(DiscoveryChurn, client, Percent).text)
	}
	return b.String() + "\n"
}
