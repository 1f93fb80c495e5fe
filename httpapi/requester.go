package httpapi

import (
	"log/slog"
	"strings"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// The history stores who has requested a change as one text, in one of these forms:
//
//	ADDRESS
//	ADDRESS user NAME
//	ADDRESS token FINGERPRINT COMMENT

// requester returns that text for a request, or "" if the client's address is unknown.
func requester(r *request) string {
	address, isKnown := auth.RemoteIP(r.RemoteAddr)
	if !isKnown {
		return ""
	}
	text := address.String()
	switch token := r.caller.Token; {
	case r.caller.User != "":
		text += " user " + r.caller.User
	case token.Fingerprint != "":
		text += " token " + token.Fingerprint + " " + token.Comment
	}
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), registry.MaxByLength)], ""))
}

// parseRequester reverses requester.
func parseRequester(text string) (address, user string, token api.TokenName) {
	address, rest, _ := strings.Cut(text, " ")
	switch kind, name, _ := strings.Cut(rest, " "); kind {
	case "user":
		user = name
	case "token":
		token.Fingerprint, token.Comment, _ = strings.Cut(name, " ")
	}
	return address, user, token
}

// callerAttr names the local user or the token of a request for the log. Without either it is empty, which slog omits.
func callerAttr(r *request) slog.Attr {
	switch {
	case r.caller.User != "":
		return slog.String("user", r.caller.User)
	case r.caller.Token.Fingerprint != "":
		return slog.String("token", r.caller.Token.String())
	}
	return slog.Attr{}
}
