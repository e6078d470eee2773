// Measures how fast a mesh of hashicorp/memberlist spreads a message: the counterpart of a
// registration in `budget.py`. All members share this process, and gossip over loopback.
//
// Its output is a JSON list: for each change and each other member, the milliseconds until the
// member received it. Gossip can miss a member; that counts as the timeout.
//
// With the argument `member`, it runs one member instead: see embedded.go.
package main

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const timeout = 3 * time.Second

var interval = flag.Duration("interval", memberlist.DefaultLANConfig().GossipInterval, "of gossip")

// A member repeats each new message to others, as Serf does.
type member struct {
	list     *memberlist.Memberlist
	queue    *memberlist.TransmitLimitedQueue
	mutex    sync.Mutex
	known    map[uint32]bool
	receipts []chan time.Time // by change
}

type message []byte

func (message) Invalidates(memberlist.Broadcast) bool { return false }
func (m message) Message() []byte                     { return m }
func (message) Finished()                             {}

func (m *member) NodeMeta(int) []byte             { return nil }
func (m *member) LocalState(bool) []byte          { return nil }
func (m *member) MergeRemoteState([]byte, bool)   {}
func (m *member) GetBroadcasts(o, l int) [][]byte { return m.queue.GetBroadcasts(o, l) }

func (m *member) NotifyMsg(data []byte) {
	at, change := time.Now(), binary.BigEndian.Uint32(data)
	m.mutex.Lock()
	known := m.known[change]
	m.known[change] = true
	m.mutex.Unlock()
	if !known {
		m.queue.QueueBroadcast(message(append([]byte(nil), data...)))
		m.receipts[change] <- at
	}
}

func start(name string, receipts []chan time.Time) *member {
	m := &member{known: map[uint32]bool{}, receipts: receipts}
	config := memberlist.DefaultLANConfig()
	config.Name, config.Delegate = name, m
	config.BindAddr, config.BindPort, config.AdvertisePort = "127.0.0.1", 0, 0
	config.GossipInterval = *interval
	config.LogOutput = io.Discard
	m.queue = &memberlist.TransmitLimitedQueue{
		NumNodes:       func() int { return m.list.NumMembers() },
		RetransmitMult: config.RetransmitMult,
	}
	list, err := memberlist.Create(config)
	if err != nil {
		log.Fatal(err)
	}
	m.list = list
	return m
}

func main() {
	peers := flag.Int("peers", 64, "members of the mesh")
	changes := flag.Int("changes", 40, "messages, one after another")
	flag.Parse()
	if flag.Arg(0) == "member" {
		runMember(flag.Arg(1), flag.Arg(2), flag.Arg(3), flag.Args()[4:])
		return
	}
	time.AfterFunc(2*time.Minute, func() { log.Fatal("memberlist: some members lost contact") })

	receipts := make([]chan time.Time, *changes)
	for change := range receipts {
		receipts[change] = make(chan time.Time, *peers)
	}
	members := make([]*member, *peers)
	for i := range members {
		members[i] = start(fmt.Sprintf("m%03d", i), receipts)
		if i > 0 {
			if _, err := members[i].list.Join([]string{members[0].list.LocalNode().Address()}); err != nil {
				log.Fatal(err)
			}
		}
	}
	for _, m := range members {
		for m.list.NumMembers() < *peers {
			// A member that missed a join would otherwise wait a minute for its next full sync.
			m.list.Join([]string{members[0].list.LocalNode().Address()})
			time.Sleep(50 * time.Millisecond)
		}
	}
	time.Sleep(5 * time.Second)

	took := []float64{}
	for change := range *changes {
		// Irregular pauses, so that changes do not follow the phase of the gossip rounds.
		time.Sleep(time.Duration(100+200*math.Mod(float64(change)*0.618, 1)) * time.Millisecond)
		data := binary.BigEndian.AppendUint32(nil, uint32(change))
		began := time.Now()
		members[change%*peers].NotifyMsg(data)
		<-receipts[change] // its own
		for range *peers - 1 {
			delay := timeout
			select {
			case at := <-receipts[change]:
				delay = at.Sub(began)
			case <-time.After(time.Until(began.Add(timeout))):
				log.Printf("memberlist: a member missed message %d", change)
			}
			took = append(took, float64(delay.Microseconds())/1000)
		}
	}
	json.NewEncoder(os.Stdout).Encode(took)
}
