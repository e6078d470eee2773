#!/bin/sh
# The image's health check.  It has the result of `gossamer ready`, but does not start Python, which
# would cost more CPU time than an idle peer uses.

# Without GOSSAMER_HTTP, ask the peer at an address that it binds; loopback if possible.
set -f
IFS=', '
own=
for bound in $GOSSAMER_HTTP_BIND; do
    case $bound in
        0.0.0.0:* | 127.0.0.1:*) own=127.0.0.1:${bound##*:} && break ;;
        "[::]:"*) own=${own:-[::1]:${bound##*:}} ;;
        *:*) own=${own:-$bound} ;;
    esac
done
export GOSSAMER_HTTP="${GOSSAMER_HTTP:-${own:-127.0.0.1:8761}}"

# The port for probes comes first, because it never needs a certificate.
case $GOSSAMER_PROBES in
    *:*) address=${GOSSAMER_PROBES%%,*} ;;
    *) address=$GOSSAMER_HTTP ;;
esac
address=${address#http://}

# The base has no curl, but bash can open a connection.
get='
host=${1%:*} port=${1##*:}
exec 3<>"/dev/tcp/${host//[][]/}/$port" || exit
printf "GET /health/ready?joined=true HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n" "$1" >&3
read -r -d "" -t 10 response <&3
printf %s "$response"
'
case $address in
    */*) response= ;;
    *) response=$(bash -c "$get" bash "$address" 2>/dev/null) ;;
esac

case $response in
    "HTTP/1.1 200 "*) status=0 ;;
    "HTTP/1.1 503 "*) status=1 ;;
    # TLS, a URL with a path, a base without bash, or no peer: the command handles all of them.
    *) exec gossamer ready ;;
esac
# The engine keeps the output, so that `inspect` shows why the peer is not ready.
printf '%s\n' "${response#*"$(printf '\r\n\r')"?}"
exit $status
