package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/store/datadir"
)

func newSecretsInit(e *env) *cobra.Command {
	var cluster string
	var ifAbsent bool
	var http []string
	run := func(_ context.Context, e *env, args []string) error {
		return initSecrets(e, args[0], cluster, http, ifAbsent)
	}
	cmd := e.command("init DIR", "Create a CA, a certificate for all peers, and a gossip key", run)
	cmd.Long = cmd.Short + ", as files in DIR that only their owner reads.\n" +
		"Overwrites nothing. With --http it also creates a certificate for HTTPS on the HTTP port, " +
		"signed by the same CA. If DIR has the cluster's secrets already, --http adds only that certificate.\n\n" +
		"Run it once for the whole cluster. Copy DIR to each peer, without " + secrets.AuthorityKeyFile +
		": anyone who has that file can create more peers."
	cmd.Flags().StringVar(&cluster, "cluster", secrets.DefaultCluster,
		"name of the cluster in the certificate; peers of another cluster refuse it")
	cmd.Flags().Var(values.NewListFlag(&http, values.Text), "http",
		"also create an HTTPS certificate for these `hosts`: names and IP addresses (comma-separated). "+
			"localhost is always included")
	cmd.Flags().BoolVar(&ifAbsent, "if-absent", false, "succeed and change nothing if DIR holds secrets already")
	return cmd
}

func newSecretsRenew(e *env) *cobra.Command {
	cmd := e.command("renew DIR", "Issue the certificates in DIR again, from the same CA", renewSecrets)
	cmd.Long = cmd.Short + ".\n" +
		"DIR is the one that 'secrets init' made, with " + secrets.AuthorityKeyFile +
		". The keys stay as they are: copy only the certificates to the peers."
	return cmd
}

func renewSecrets(_ context.Context, e *env, args []string) error {
	renewed, err := secrets.Renew(args[0], time.Now())
	if err := errors.Join(err, datadir.SyncDir(args[0])); err != nil {
		return err
	}
	e.out.Linef("Renewed %s in %s. Copy to each peer; it loads the new certificate within a second, without a restart.",
		strings.Join(renewed, " and "), args[0])
	return nil
}

func initSecrets(e *env, dir, cluster string, http []string, ifAbsent bool) error {
	if !secrets.ValidCluster(cluster) {
		return usage.Errorf("--cluster %q: use up to 63 of a-z, 0-9 and '-', which cannot be at the start or end",
			cluster)
	}
	if len(http) > 0 {
		http = append(http, "localhost", "127.0.0.1", "::1") // lookupctl on a peer's host uses these.
	}
	hosts, err := secrets.ParseHosts(http)
	if err != nil {
		return usage.Errorf("--http: %w", err)
	}
	there, missing, err := secrets.Exist(dir, hosts)
	if err != nil {
		return err
	}
	if there && ifAbsent && len(missing) > 0 {
		return fmt.Errorf("%s is incomplete: missing %s. Add it, or empty the directory if no peer uses these files",
			dir, strings.Join(missing, " and "))
	}
	if there && ifAbsent {
		e.out.Savedf(dir, "%s holds secrets already; nothing was changed.", dir)
		return nil
	}
	addsHTTPS := there && len(http) > 0
	switch {
	case !addsHTTPS:
		err = secrets.Create(dir, cluster, hosts, time.Now())
	case cluster != secrets.DefaultCluster:
		return usage.Errorf("%s holds secrets already: leave out --cluster to add an HTTPS certificate", dir)
	default:
		err = secrets.AddHTTPS(dir, hosts, time.Now())
	}
	if err != nil {
		return err
	}
	if err := datadir.SyncDir(dir); err != nil { // A lost CA key cannot be recreated.
		return err
	}
	path := func(name string) string { return filepath.Join(dir, name) }
	if addsHTTPS {
		e.out.Notef("Added %s and %s to %s. Each peer needs both.",
			secrets.HTTPCertificateFile, secrets.HTTPKeyFile, dir)
	} else {
		e.out.Notef("Created a new CA and secrets in %s. Peers need all files but %s, which must stay off them.",
			dir, secrets.AuthorityKeyFile)
		if len(http) > 0 {
			e.out.Notef("To add HTTPS to a cluster and keep its CA, run this command on its directory instead.")
		}
		e.out.Linef("-secrets-dir=%s", dir)
	}
	if len(http) > 0 {
		e.out.Linef("-http-tls-cert=%s -http-tls-key=%s", path(secrets.HTTPCertificateFile), path(secrets.HTTPKeyFile))
		e.out.Notef("Clients by HTTPS need %s: lookupctl --ca-file, nsqadmin -http-client-tls-root-ca-file. "+
			"nsqd needs no change.", path(secrets.AuthorityFile))
	}
	return nil
}
