// Package report stores what a run measured and judges it by the goals. It writes all figures as JSON and as text,
// and a selection as the charts and the table of docs/performance.md.
package report
