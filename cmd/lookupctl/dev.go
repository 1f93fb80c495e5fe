package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/dev"
)

func newDev(e *env) *cobra.Command {
	var cfg dev.Config
	up := func(use, short string) *cobra.Command {
		cmd := e.command(use, short, nil)
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			cfg.RequireNSQD = cmd.Flags().Changed("nsqd")
			return cfg.Up(cmd.Context(), e.out)
		}
		cmd.Flags().BoolVar(&cfg.Keep, "keep", false, "do not remove the data at the end")
		cmd.Flags().IntVar(&cfg.Peers, "peers", 3, fmt.Sprintf("number of peers, 1 to %d", dev.MaxPeers))
		cmd.Flags().IntVar(&cfg.NSQDs, "nsqd",
			1, fmt.Sprintf("number of nsqds, 0 to %d, if nsqd is on PATH", dev.MaxNSQDs))
		cmd.Flags().IntVar(&cfg.Load, "load", 0, fmt.Sprintf("number of simulated nsqds, 0 to %d", dev.MaxLoad))
		cmd.Flags().BoolVar(&cfg.Messages, "messages", false,
			"keep publishing to the topic orders, and read two channels; needs nsqd and nsq_tail on PATH")
		return cmd
	}
	control := func(verb, short string) *cobra.Command { // These commands call the running dev process.
		return e.command(verb+" PROCESS", short, func(ctx context.Context, e *env, args []string) error {
			message, err := cfg.Call(ctx, verb, args[0])
			if err == nil {
				e.out.Linef("%s", message)
			}
			return err
		})
	}
	cmd := up("dev", "Run a test cluster on this machine")
	cmd.Long = `Runs three real peers on loopback until you press Ctrl-C.
Also starts nsqd and nsqadmin if they are on PATH. --load adds simulated nsqds: sessions as real ones have them,
without messages. From another terminal, the sub-commands kill, start and restart one of the processes.

With --messages, one more nsqd waits for you to start it. Starting an nsqd then reports when its first message
reached each consumer, and killing a peer counts the messages that each consumer received.`
	cmd.PersistentFlags().StringVar(&cfg.Dir, "dir", "",
		"directory for data and logs; existing data is reused (default: a temporary directory)")
	cmd.AddCommand(up("up", "Same as dev alone"),
		control("kill", "Kill a process without warning and measure the impact on clients"),
		control("start", "Start a process that does not run"),
		control("restart", "Stop a process properly and start it again"),
		control("logs", "Print the end of a process' log, and where it is"),
	)
	return cmd
}
