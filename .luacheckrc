-- Only the globals that Redis gives a script, and `require`, which build.rs resolves.
std = 'lua51'
read_globals = {'ARGV', 'KEYS', 'cjson', 'redis'}
not_globals = {
  '_G', 'arg', 'debug', 'dofile', 'getfenv', 'io', 'loadfile', 'module', 'newproxy', 'os', 'package', 'print', 'setfenv',
}
