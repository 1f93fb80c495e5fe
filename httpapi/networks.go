package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/netmap"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// networks indexes the networks in which nsqds have been given addresses.
type networks struct {
	names   map[string]bool
	clients []netip.Prefix // clients holds the address ranges, with the most specific first.
}

func networksOf(v *store.View) *networks {
	n := &networks{names: map[string]bool{}}
	for _, a := range v.Addresses() {
		if n.names[a.Network] {
			continue
		}
		n.names[a.Network] = true
		if _, clients, err := registry.ParseNetwork(a.Network); err == nil && clients.IsValid() {
			n.clients = append(n.clients, clients)
		}
	}
	slices.SortFunc(n.clients, func(a, b netip.Prefix) int { return cmp.Compare(b.Bits(), a.Bits()) })
	return n
}

// of returns the client's network, or "" if it has none. ?network= takes precedence over the listener's network, and
// that over the most specific range that contains the client's address.
func (n *networks) of(r *http.Request, query url.Values) (string, error) {
	if name := query.Get("network"); name != "" {
		if network, _, err := registry.ParseNetwork(name); err == nil && n.names[network] {
			return network, nil
		}
		return "", fmt.Errorf("%w: no nsqd has an address in %.64q", errUnknownNetwork, name)
	}
	if c, ok := r.Context().Value(connKey{}).(*limitedConn); ok && c.network != "" {
		return c.network, nil
	}
	if len(n.clients) == 0 {
		return "", nil
	}
	client, _ := auth.RemoteIP(r.RemoteAddr)
	for _, clients := range n.clients {
		if clients.Contains(client) {
			return clients.String(), nil
		}
	}
	return "", nil
}

// seen wraps a read function, and passes it the nsqd addresses for the client's network.
func seen(
	r *http.Request, query url.Values, read func(*store.View, registry.Network) (any, error),
) func(*store.View) (any, error) {
	return func(v *store.View) (any, error) {
		network, err := networksOf(v).of(r, query)
		if err != nil {
			return nil, err
		}
		return read(v, v.Network(network))
	}
}

// announced translates an nsqd's HTTP address in the client's network back to the address that the nsqd announces.
func (wr *writer) announced(r *http.Request, query url.Values, topic, node string) (string, error) {
	if _, err := wr.awaitQuorum(); err != nil {
		return "", err
	}
	err := wr.node.View(func(v *store.View) error {
		network, err := networksOf(v).of(r, query)
		if err != nil || network == "" {
			return err
		}
		addresses := v.Network(network)
		for _, n := range v.NSQDsOf(topic) {
			if addresses.Seen(n.ProducerInfo).IsNode(node) {
				node = n.HTTPAddress()
				break
			}
		}
		return nil
	})
	return node, err
}

func seenAddresses(v *store.View, announced registry.ProducerInfo) (all []api.SeenAddress) {
	for name := range networksOf(v).names {
		if seen := v.Network(name).Seen(announced); seen != announced {
			all = append(all, api.SeenAddress{Network: name, Address: string(seen.ID())})
		}
	}
	slices.SortFunc(all, func(a, b api.SeenAddress) int { return cmp.Compare(a.Network, b.Network) })
	return all
}

func (q *queries) listAddresses(w http.ResponseWriter, r *http.Request, query url.Values) error {
	return q.serveUncached(w, r, query, q.node.View, func(v *store.View) (any, error) {
		return api.Addresses{Addresses: v.Addresses()}, nil
	})
}

// setAddress sets or removes where clients in a network reach an nsqd.
func (wr *writer) setAddress(w http.ResponseWriter, r *http.Request, query url.Values) error {
	remove, err := boolParam(query, "remove")
	if err != nil {
		return err
	}
	force, err := boolParam(query, "force")
	if err != nil {
		return err
	}
	var a registry.NetworkAddress
	if remove {
		a, err = netmap.ParseRemoval(r.PathValue("nsqd"), query.Get("network"))
	} else {
		a, err = netmap.Parse(r.PathValue("nsqd"), query.Get("network"), query.Get("address"))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errInvalidAddress, err)
	}
	if port := query.Get("http_port"); port != "" && !remove {
		if a.HTTPPort, err = strconv.Atoi(port); err != nil || a.HTTPPort < 1 || a.HTTPPort > 65535 {
			return errInvalidHTTPPort
		}
	}
	if _, err := wr.awaitQuorum(); err != nil {
		return err
	}
	err = wr.node.View(func(v *store.View) error {
		if format, _ := v.Format(); format < store.AddressFormat {
			return errOldPeers
		}
		if _, there := v.Network(a.Network)[a.NSQD]; remove && !there {
			return fmt.Errorf("%w: %s has no address in %s", errNoAddress, a.NSQD, a.Network)
		}
		if isName := registry.ValidName(a.Network); remove && !force && isName && len(v.Network(a.Network)) == 1 {
			return fmt.Errorf("%w: without its last address, lookups with ?network=%s fail", errLastAddress, a.Network)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return wr.propose(w, r, registry.SetAddress(a))
}
