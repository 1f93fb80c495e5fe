package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/dev"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
)

func newValidate(e *env) *cobra.Command {
	cmd := e.command("validate FILE [-FLAG...]", "Validate a configuration file", nil)
	cmd.Long = `Validates a configuration file.
Uses the lookupd binary next to lookupctl or on PATH. You can add lookupd flags after FILE. An unknown key is an
error.`
	cmd.Example = "  lookupctl config validate /etc/lookupd/lookupd.toml\n  lookupctl config validate lookupd.toml " +
		"-insecure"
	cmd.DisableFlagParsing = true // The flags are passed on to lookupd.
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return validateConfig(e, cmd, args) }
	return cmd
}

func showConfig(ctx context.Context, e *env, names []string) error {
	c, r, err := client.Get[api.Settings](ctx, e.lookupd.OnePeer(), api.PathConfig)
	if err != nil {
		return err
	}
	if len(names) == 0 && e.out.Format == output.JSON {
		return e.out.JSON(r.Body)
	}
	chosen := c.Settings
	if len(names) > 0 {
		chosen = nil
	}
	for _, name := range names {
		flag := strings.ReplaceAll(strings.TrimLeft(name, "-"), "_", "-") // Accept both -log-level and log_level.
		i := slices.IndexFunc(c.Settings, func(s api.Setting) bool { return s.Name == flag })
		if i < 0 {
			return fmt.Errorf("%s has no setting %q; lookupctl config show -o name lists them", r.Peer, name)
		}
		chosen = append(chosen, c.Settings[i])
	}
	e.out.Captionf("%s, version %s", c.SeenBy, c.Version)
	t := output.NewTable("SETTING", "VALUE", "ORIGIN")
	for _, s := range chosen {
		t.Add(s.Name, s.Value, s.Origin)
	}
	return e.out.Table(chosen, t)
}

// validateConfig runs lookupd -check-config, because only lookupd knows its settings.
func validateConfig(e *env, cmd *cobra.Command, args []string) error {
	if slices.ContainsFunc(args, func(arg string) bool { return arg == "-h" || arg == "--help" }) {
		return cmd.Help()
	}
	// Flag parsing is disabled, so -o json has to be picked out here.
	for _, flag := range [][]string{{"-o", "json"}, {"--output", "json"}, {"-o=json"}, {"--output=json"}} {
		if i := slices.Index(args, flag[0]); i >= 0 && slices.Equal(args[i:min(i+len(flag), len(args))], flag) {
			args, e.out.Format = slices.Delete(args, i, i+len(flag)), output.JSON
		}
	}
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return usage.Errorf("name FILE first, then flags of lookupd: %s FILE [-FLAG...]", cmd.CommandPath())
	}
	lookupd, err := dev.FindLookupd()
	if err != nil {
		return err
	}
	check := exec.CommandContext(cmd.Context(), lookupd,
		append([]string{"-check-config", "-config", args[0]}, args[1:]...)...)
	check.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "LOOKUPD_") })
	check.Stdout, check.Stderr = io.Discard, e.out.Err
	switch err := check.Run(); {
	case errors.As(err, new(*exec.ExitError)):
		return exitError{code: exitFailed}
	case err != nil:
		return fmt.Errorf("%s: %w", lookupd, err)
	}
	e.out.Linef("%s is valid.", args[0])
	return nil
}
