package coppice

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// demand is what a read's own metadata requires of a cache.
type demand struct {
	// maxStaleness is UnknownStaleness for a serializable read.
	maxStaleness time.Duration
	minimum      position
	needsLeader  bool
}

// demandOf reports false unless the read itself asks for bounded or serializable data. It leaves
// metadata that a server might refuse to the server, and so it does reads with their own login.
func demandOf(ctx context.Context, serializableField bool) (demand, bool) {
	if chosen, isChoice := ctx.(*choice); isChoice {
		if _, hasMore := metadata.FromOutgoingContext(chosen.Context); !hasMore {
			return demand{maxStaleness: chosen.maxStaleness},
				chosen.consistency == "serializable" || (chosen.consistency == "bounded" && chosen.maxStaleness >= 0)
		}
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	parser := demandParser{demand: demand{maxStaleness: UnknownStaleness}}
	for key, list := range md {
		for _, value := range list {
			if !parser.add(key, value) {
				return demand{}, false
			}
		}
	}
	return parser.demand, parser.bounded == parser.hasBound && (parser.chosen || serializableField)
}

// demandParser keeps the strictest of repeated values, as a server does.
type demandParser struct {
	demand
	chosen, bounded, hasBound bool
}

func (p *demandParser) add(key, value string) bool {
	var parse func(*demandParser, string) bool
	switch key {
	case consistencyKey, "coppice_consistency":
		parse = (*demandParser).addConsistency
	case maxStalenessKey, "coppice_max_staleness":
		parse = (*demandParser).addBound
	case minRevisionKey, "coppice_min_revision":
		parse = (*demandParser).addMinimum
	case rpctypes.MetadataRequireLeaderKey:
		p.needsLeader = true
		return true
	default:
		return key != rpctypes.TokenFieldNameGRPC && key != rpctypes.TokenFieldNameSwagger &&
			!strings.HasPrefix(key, "coppice-")
	}
	for {
		first, rest, more := strings.Cut(value, ",")
		if valid := parse(p, strings.TrimSpace(first)); !valid || !more {
			return valid
		}
		value = rest
	}
}

func (p *demandParser) addConsistency(value string) bool {
	p.chosen, p.bounded = true, p.bounded || value == "bounded"
	return value == "bounded" || value == "serializable"
}

func (p *demandParser) addBound(value string) bool {
	bound, err := time.ParseDuration(value)
	if p.hasBound = true; bound < p.maxStaleness {
		p.maxStaleness = bound
	}
	return err == nil && bound >= 0
}

var minimumPattern = regexp.MustCompile(`^(?:([0-9a-fA-F]{1,16})/)?([0-9]{1,18})$`)

func (p *demandParser) addMinimum(value string) bool {
	found := minimumPattern.FindStringSubmatch(value)
	if found == nil {
		return false
	}
	if revision, _ := strconv.ParseInt(found[2], 10, 64); revision > p.minimum.revision {
		p.minimum.revision = revision
	}
	if found[1] == "" {
		return true
	}
	cluster, _ := strconv.ParseUint(found[1], 16, 64)
	valid := cluster != 0 && (p.minimum.cluster == 0 || p.minimum.cluster == cluster)
	p.minimum.cluster = cluster
	return valid
}
