// A service with Nacos' SDK for Go, for tests. It does the same as ../java/nacos-client.
//
// It prints a setting only if a search finds it too.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"sync"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/model"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

const group = "DEFAULT_GROUP"

var (
	known = map[string]any{}
	lock  sync.Mutex
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func show(name string, value any) {
	lock.Lock()
	defer lock.Unlock()
	known[name] = value
	fmt.Println(string(must(json.Marshal(known))))
}

func see(instances []model.Instance, _ error) {
	versions := map[string]string{}
	for _, each := range instances {
		if each.Healthy {
			versions[fmt.Sprintf("%s:%d", each.Ip, each.Port)] = each.Metadata["version"]
		}
	}
	show("instances", versions)
}

func main() {
	var told struct {
		Service, Setting, Directory, Password string
		Port                                  uint64
		Servers                               []string
	}
	check(json.Unmarshal([]byte(os.Args[1]), &told))
	config := constant.ClientConfig{LogDir: told.Directory, CacheDir: told.Directory, TimeoutMs: 5000}
	if told.Password != "" {
		config.Username, config.Password = "nacos", told.Password
	}
	given := vo.NacosClientParam{ClientConfig: &config}
	for _, each := range told.Servers {
		at := netip.MustParseAddrPort(each)
		server := constant.NewServerConfig(at.Addr().String(), uint64(at.Port()))
		given.ServerConfigs = append(given.ServerConfigs, *server)
	}
	naming, settings := must(clients.NewNamingClient(given)), must(clients.NewConfigClient(given))
	register := func(version string) {
		must(naming.RegisterInstance(vo.RegisterInstanceParam{
			ServiceName: told.Service, Ip: "127.0.0.1", Port: told.Port, Weight: 1,
			Enable: true, Healthy: true, Ephemeral: true, Metadata: map[string]string{"version": version},
		}))
	}
	read := func(_, _, _, content string) {
		search := vo.SearchConfigParam{Search: "blur", DataId: told.Setting[:2] + "*", PageNo: 1, PageSize: 9}
		page, err := settings.SearchConfig(search)
		if err != nil || len(page.PageItems) != 1 || page.PageItems[0].DataId != told.Setting {
			content = fmt.Sprint("the search gave ", page, err)
		}
		show("setting", content)
	}

	register("1")
	check(naming.Subscribe(&vo.SubscribeParam{ServiceName: told.Service, SubscribeCallback: see}))
	check(settings.ListenConfig(vo.ConfigParam{DataId: told.Setting, Group: group, OnChange: read}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		register(lines.Text())
		must(settings.PublishConfig(vo.ConfigParam{DataId: told.Setting, Group: group, Content: lines.Text()}))
	}
	must(naming.DeregisterInstance(vo.DeregisterInstanceParam{
		ServiceName: told.Service, Ip: "127.0.0.1", Port: told.Port, Ephemeral: true,
	}))
}
