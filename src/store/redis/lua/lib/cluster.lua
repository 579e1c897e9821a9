-- Detects a Cluster URL that points at standalone servers. Each of those servers would grant the lock
-- independently, so several runs could hold it at once.

local Cluster = {}

--- Whether this is a standalone server even though the caller has a Cluster URL. `server_count` is the
--- number of servers in that URL, or nil for any other kind of URL.
function Cluster.is_standalone(keys, server_count)
  if not server_count then return false end
  local name = keys.state:match('{(.*)}')

  -- Valkey 9.1 answers CLUSTER KEYSLOT even in standalone mode, so use CLUSTER SLOTS if the URL names
  -- several servers. `problem` is the error message, or '' if CLUSTER SLOTS succeeded.
  local is_only_server = server_count == 1
  local answer = is_only_server and redis.pcall('CLUSTER', 'KEYSLOT', name)
    or redis.pcall('CLUSTER', 'SLOTS')
  local problem = type(answer) == 'table' and (answer.err or '')
  if problem and problem:find('cluster support disabled') then return true end

  -- Accept the server if CLUSTER SLOTS succeeded. Also accept it if the URL names no other server, because
  -- a single server provides mutual exclusion whether or not it is in a Cluster.
  if is_only_server or problem == '' then return false end

  -- This Redis user isn't allowed to run CLUSTER, but may be allowed to run INFO.
  local info = redis.pcall('INFO', 'cluster')
  if type(info) == 'string' and info:find('cluster_enabled:1') then return false end

  -- Try a command with keys from two hash slots, which only a standalone server accepts. This test is the
  -- last resort, because in a Cluster it makes Valkey 9.1 refuse the rest of the script.
  return type(redis.pcall('EXISTS', name .. 0, name .. 1)) == 'number'
end

function Cluster.standalone_error()
  return redis.error_reply('ERR cluster support disabled')
end

return Cluster
