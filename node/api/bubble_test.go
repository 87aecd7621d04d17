package api_test

import _ "github.com/p2pnode/p2pnode/testnet/bubble" // this package's tests use testing/synctest
