// A server that responds with 500 to /bad, and to all requests from one SIGUSR1 to the next.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

func main() {
	var isBroken atomic.Bool
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	go func() {
		for range signals {
			isBroken.Store(!isBroken.Load())
		}
	}()
	respond := func(response http.ResponseWriter, request *http.Request) {
		if isBroken.Load() || request.URL.Path == "/bad" {
			response.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(response, os.Getpid())
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], http.HandlerFunc(respond)))
}
