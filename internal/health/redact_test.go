package health_test

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
)

// filled returns a T in which no field has its zero value, and each list has one element.
func filled[T any](t *testing.T) (value T) {
	t.Helper()
	var fill func(reflect.Value)
	fill = func(v reflect.Value) {
		switch {
		case v.Kind() == reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0))
		case v.Kind() == reflect.String:
			v.SetString(v.Type().Name())
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.CanInt():
			v.SetInt(1)
		case v.CanUint():
			v.SetUint(1)
		default:
			t.Fatalf("cannot fill a %v", v.Type())
		}
	}
	fill(reflect.ValueOf(&value).Elem())
	return value
}

// leaves returns the values in the JSON of a document by their paths, such as "peers.name". Each list counts as its
// last element.
func leaves(t *testing.T, document any) map[string]any {
	t.Helper()
	encoded, err := json.Marshal(document)
	if err != nil {
		t.Fatal(err)
	}
	var root any
	if err := json.Unmarshal(encoded, &root); err != nil {
		t.Fatal(err)
	}
	found := map[string]any{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, field := range value {
				walk(strings.TrimPrefix(path+"."+name, "."), field)
			}
		case []any:
			for _, element := range value {
				walk(path, element)
			}
		default:
			if value != nil && !reflect.ValueOf(value).IsZero() {
				found[path] = value
			}
		}
	}
	walk("", root)
	return found
}

// paths expands the names of fields, which are grouped by the path of their object.
func paths(groups map[string]string) (all []string) {
	for parent, names := range groups {
		for name := range strings.FieldsSeq(names) {
			all = append(all, strings.TrimPrefix(parent+"."+name, "."))
		}
	}
	return all
}

// A new field fails this test until it is in one of the lists. If it can name an nsqd or a topic, it is private. If
// lookupctl needs it for a verdict, such as the obstacle to a restart, it must be public.
func TestPublicFieldsOfTheStatus(t *testing.T) {
	t.Parallel()
	public := paths(map[string]string{
		"": `sentence state seen_by cluster_id cluster_name version format leader term index state_hash
			states_differ_at tolerance lost_topics stranded_nsqds channel_gaps stuck_pauses refusals_incomplete`,
		"counts":   "topics channels producers sessions registrations",
		"refusals": "kind reason clients since_ms peers",
		"peers": `name id role health address http_address tcp_address gossip_address non_voter lag last_contact_ms
			version serving unavailable_ms on_no_quorum repair_channels repair_starting_nsqds wait_for_commit
			bootstrap_expect clock_offset_ms sessions pending pending_ms orphans orphans_end_ms refused unlisted_topics
			refusing disk_low disk_full free_disk disk_problem slow_writes uptime_ms stuck_ms error restart_problem
			data_problem stopping tls_error too_old`,
		"peers.awaited":  "refused running unconfirmed",
		"peers.contacts": "id age_ms no_gossip_ms",
		"peers.foreign":  "id cluster_id address in_join",

		"peers.history_problems": "kind with",

		"peers.limits":     "of used most",
		"peers.log_writes": "count mean_ms",
		"peers.security": `exposed peer_tls gossip_key certificate_ends http_certificate_ends certificate_lifetime_ms
			http_certificate_lifetime_ms gossip_keys peer_cas`,
		"peers.security.certificates":     "setting ends lifetime_ms expiring_ca doubtful_ca missing_host",
		"peers.security.file_errors":      "setting error",
		"peers.security.superseded_files": "setting error",
		"peers.security.local_access": "loopback_admin sandbox readable_token_files local_token_error " +
			"admin_token_file",
		"peers.security.doubtful_tokens": "setting line",
	})
	private := paths(map[string]string{ // These include all fields below them.
		"":              "lost gaps pauses",
		"refusals":      "topics",
		"peers":         "coverage missing shared unlisted unverified waiting without_channels",
		"peers.awaited": "first",
	})

	status := filled[api.Status](t)
	want := leaves(t, status)
	for _, path := range slices.Sorted(maps.Keys(want)) {
		if slices.Contains(public, path) {
			continue
		}
		delete(want, path)
		if !slices.ContainsFunc(private, func(p string) bool { return strings.HasPrefix(path+".", p+".") }) {
			t.Errorf("%s is neither public nor private", path)
		}
	}
	if len(want) != len(public) {
		t.Errorf("the status has %d of the %d public fields", len(want), len(public))
	}
	if diff := cmp.Diff(want, leaves(t, health.RedactStatus(status))); diff != "" {
		t.Errorf("the public fields differ (-want +got):\n%s", diff)
	}
	if !reflect.DeepEqual(status, filled[api.Status](t)) {
		t.Error("the redaction has changed the original, which other requests share")
	}
}

func TestHideReasons(t *testing.T) {
	t.Parallel()
	status := filled[api.Status](t)
	status.Gaps[0].Shared = false
	want := leaves(t, status)
	want["gaps.failure"], want["peers.unverified.reason"] = "only admins see why", "only admins see why"
	want["peers.coverage.first.reason"] = api.SharedAddressReason
	original := leaves(t, status)
	if diff := cmp.Diff(want, leaves(t, health.HideReasons(status))); diff != "" {
		t.Errorf("the fields differ (-want +got):\n%s", diff)
	}
	if !reflect.DeepEqual(original, leaves(t, status)) {
		t.Error("HideReasons has changed the original, which admins share")
	}
}

// The schema requires these lists, and allows null only for a pointer.
func TestRedactedStatusKeepsEmptyLists(t *testing.T) {
	t.Parallel()
	status := api.Status{Peers: []api.PeerStatus{{
		Contacts: []api.PeerContact{}, Shared: []api.SharedAddress{}, Foreign: []api.ForeignPeer{},
		Limits: []api.LimitUse{},
	}}}
	if diff := cmp.Diff(status, health.RedactStatus(status)); diff != "" {
		t.Error(diff)
	}
}

func TestFindingOfANewRuleIsPrivate(t *testing.T) {
	t.Parallel()
	var check api.Check
	check.Add(api.Finding{Rule: "new", Level: api.LevelCrit, Subject: "secret", What: "secret", Impact: "secret"})
	redacted := health.RedactCheck(check)
	if redacted.Level != api.LevelCrit || slices.Contains(slices.Collect(maps.Values(leaves(t, redacted))), "secret") {
		t.Errorf("got %+v", redacted)
	}
}

func TestPublicFieldsOfAFinding(t *testing.T) {
	t.Parallel()
	for rule, want := range map[string]string{
		"quorum": "advice command impact level next rule runbook since_ms subject what",
		"gaps":   "impact level next rule runbook what",
	} {
		finding := filled[api.Finding](t)
		finding.Rule, finding.Passed = rule, false
		redacted := health.RedactCheck(api.Check{Findings: []api.Finding{finding}}).Findings[0]
		if got := strings.Join(slices.Sorted(maps.Keys(leaves(t, redacted))), " "); got != want {
			t.Errorf("the rule %s shows %q, want %q", rule, got, want)
		}
	}
}
