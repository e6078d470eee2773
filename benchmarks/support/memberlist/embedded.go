// One member of `rivals.py`; `_rival_mesh.py` describes its input and output.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// A versioned member has a version as its metadata, and reports those of the others.
type versioned struct{ version atomic.Value }

func (v *versioned) NodeMeta(int) []byte           { return []byte(v.version.Load().(string)) }
func (*versioned) NotifyMsg([]byte)                {}
func (*versioned) GetBroadcasts(_, _ int) [][]byte { return nil }
func (*versioned) LocalState(bool) []byte          { return nil }
func (*versioned) MergeRemoteState([]byte, bool)   {}

func (*versioned) NotifyJoin(n *memberlist.Node)   { report(n.Name, string(n.Meta), time.Now()) }
func (*versioned) NotifyUpdate(n *memberlist.Node) { report(n.Name, string(n.Meta), time.Now()) }
func (*versioned) NotifyLeave(n *memberlist.Node)  { report(n.Name, "removed", time.Now()) }

func report(member, state string, at time.Time) {
	fmt.Printf("%s %s %.6f\n", member, state, float64(at.UnixMicro())/1e6)
}

func configure(config *memberlist.Config, settings string) {
	var values map[string]float64
	if err := json.Unmarshal([]byte(settings), &values); err != nil {
		log.Fatal(err)
	}
	for name, value := range values {
		duration := time.Duration(value * float64(time.Second))
		switch name {
		case "probe_interval":
			config.ProbeInterval = duration
		case "probe_timeout":
			config.ProbeTimeout = duration
		case "gossip_interval":
			config.GossipInterval = duration
		case "retransmit_mult":
			config.RetransmitMult = int(value)
		default:
			log.Fatalf("unknown setting %s", name)
		}
	}
}

func runMember(name, host, settings string, seeds []string) {
	delegate := &versioned{}
	delegate.version.Store("0")
	config := memberlist.DefaultLANConfig()
	config.Name, config.Delegate, config.Events = name, delegate, delegate
	config.BindAddr, config.BindPort, config.AdvertisePort = host, 0, 0
	config.LogOutput = io.Discard
	configure(config, settings)
	list, err := memberlist.Create(config)
	if err != nil {
		log.Fatal(err)
	}
	report("address", list.LocalNode().Address(), time.Now())
	if _, err := list.Join(seeds); err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		began := time.Now()
		delegate.version.Store(lines.Text())
		// The timeout only ends the wait for the last retransmission; the update stays queued.
		list.UpdateNode(time.Nanosecond)
		report("published", lines.Text(), began)
	}
}
