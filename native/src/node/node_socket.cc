// SO_REUSEPORT, which Node.js 20 cannot set: see src/rpc/shared-port.ts.
#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <memory>

#include "node/node_call.h"

namespace varve {
namespace {

bool set_option(int fd, int level, int name, int value) { return ::setsockopt(fd, level, name, &value, sizeof value) == 0; }

// bindSharedPort(ip, port) → a bound TCP socket that does not listen yet, or a negative errno
Napi::Value bind_shared_port(Call& call) {
  const std::string ip = call.string("ip");
  const std::string port = std::to_string(call.integer("port", 1, UINT16_MAX));
  if (call.failed()) return {};
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(ip.c_str(), port.c_str(), &hints, &found) != 0) return call.result(-EINVAL);
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> address(found, ::freeaddrinfo);

  const int fd = ::socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return call.result(-errno);
  // The other two options are those that Node.js sets on its own ports.
  const bool is_bound = set_option(fd, SOL_SOCKET, SO_REUSEPORT, 1) && set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1) &&
                        (address->ai_family != AF_INET6 || set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0)) &&
                        ::bind(fd, address->ai_addr, address->ai_addrlen) == 0;
  if (is_bound) return call.result(fd);
  const int error = errno;
  ::close(fd);
  return call.result(-error);
}

}  // namespace

void export_socket(Napi::Object exports) { export_functions(exports, {{"bindSharedPort", bind_shared_port}}); }

}  // namespace varve
