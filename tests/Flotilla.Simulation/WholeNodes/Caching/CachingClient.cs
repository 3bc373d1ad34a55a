using System.Net.Sockets;
using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Caching;

/// <summary>
/// A client that caches what it reads, and relies on <c>CLIENT TRACKING</c> to drop changed values. Like a real library, it does not read
/// a cached key again, and it empties its cache when a connection breaks. So a lost invalidation leaves a stale value behind.
/// </summary>
/// <param name="run">The run.</param>
/// <param name="options">The options of <c>CLIENT TRACKING ON</c>. A last word <c>REDIRECT</c> gets the id of a second connection.</param>
/// <param name="workload">The keys, and the writes to them.</param>
internal sealed class CachingClient(WholeRun run, string options, CachingRun workload)
{
    private static readonly TimeSpan ReplyTimeout = TimeSpan.FromSeconds(6);

    private Connection? _current;

    /// <summary>The cached replies to reads, by key.</summary>
    public IReadOnlyDictionary<string, string> Cache => _current is { IsOpen: true } open ? open.Cache : [with(StringComparer.Ordinal)];

    public string Options => options;

    public async Task RunAsync()
    {
        _current?.Close();
        while (!run.IsOver)
        {
            var node = run.Pick(run.Supervisor.Nodes);
            var connection = new Connection(run, node, isNoLoop: options.Contains("NOLOOP", StringComparison.Ordinal));
            try
            {
                await ConnectAsync(connection);
                _current = connection;
                while (!run.IsOver)
                {
                    await StepAsync(connection);
                    await run.PauseAsync(0.05);
                }
            }
            catch (Exception e) when (e is SocketException or IOException or TimeoutException)
            {
                run.Count("tracking connection given up");
                connection.Close();
                await run.PauseAsync(0.3);
            }
        }
    }

    private async Task ConnectAsync(Connection connection)
    {
        var redirects = options.EndsWith("REDIRECT", StringComparison.Ordinal);
        var targetId = await connection.OpenAsync(redirects);
        if (await connection.CallAsync([$"CLIENT TRACKING ON {options} {targetId}"]) is not ["+OK"])
        {
            throw new IOException("Tracking was refused.");
        }
    }

    // Mostly reads keys that are not cached, and sometimes writes a key in the same pipeline.
    private async Task StepAsync(Connection connection)
    {
        List<string> commands = ["PING"];
        foreach (var key in run.Pick(workload.Keys, 3).Where(key => !connection.Cache.ContainsKey(key)))
        {
            if (options.Contains("OPTIN", StringComparison.Ordinal))
            {
                commands.Add("CLIENT CACHING YES");
            }

            commands.Add(workload.NextRead(key));
        }

        if (!run.FaultsAreOver && run.Random.Next(4) == 0)
        {
            commands.Insert(run.Random.Next(2) == 0 ? 0 : commands.Count, workload.NextWrite());
        }

        _ = await connection.CallAsync(commands);
    }

    /// <summary>The connection for commands, perhaps one for redirected invalidations, and the cache that depends on them.</summary>
    private sealed class Connection(WholeRun run, WholeNode node, bool isNoLoop)
    {
        private readonly Queue<(string[] Command, TaskCompletionSource<string> Reply)> _unanswered = new();
        private readonly HashSet<string> _invalidatedInFlight = [with(StringComparer.Ordinal)];
        private readonly SimulatedProcess _process = node.Process;
        private RedisConnection? _commands;
        private RedisConnection? _messages;
        private string? _overwrittenKey; // A cached key that this connection has written, until it is invalidated.
        private bool _isFlushedInFlight;
        private bool _isClosed;

        public Dictionary<string, string> Cache { get; } = [with(StringComparer.Ordinal)];

        // A host that has lost power closes nothing. A real client would find out by a ping.
        public bool IsOpen => !_isClosed && !_process.IsDead;

        /// <summary>Connects. Returns the id of the connection for invalidations; empty without one.</summary>
        public async Task<string> OpenAsync(bool redirects)
        {
            var id = "";
            if (redirects)
            {
                _messages = await RedisConnection.OpenAsync(node.Options.Resp!.Value).Within(ReplyTimeout);
                id = (await _messages.CallAsync("CLIENT", "ID").Within(ReplyTimeout))?[1..] ?? "";
                _ = await _messages.CallAsync("SUBSCRIBE", "__redis__:invalidate").Within(ReplyTimeout);
                _ = run.BeginAsync(ReadAsync(_messages));
            }

            _commands = await RedisConnection.OpenAsync(node.Options.Resp!.Value, protocol: redirects ? 2 : 3).Within(ReplyTimeout);
            _ = run.BeginAsync(ReadAsync(_commands));
            return id;
        }

        public async Task<string[]> CallAsync(List<string> lines)
        {
            if (_isClosed)
            {
                throw new IOException("The connection is closed.");
            }

            _invalidatedInFlight.Clear();
            _isFlushedInFlight = false;
            var commands = lines.ConvertAll(static line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries));
            commands.ForEach(command => _unanswered.Enqueue((command, new TaskCompletionSource<string>())));
            var replies = Task.WhenAll(_unanswered.Select(static one => one.Reply.Task));
            await _commands!.WriteAsync(string.Concat(commands.Select(RedisConnection.Encode)));
            return await replies.Within(ReplyTimeout);
        }

        public void Close()
        {
            _isClosed = true;
            _commands?.Dispose();
            _messages?.Dispose();
        }

        private async Task ReadAsync(RedisConnection connection)
        {
            try
            {
                while (!_isClosed && await connection.ReadAsync() is { } message && !_isClosed)
                {
                    Take(message, isOfCommands: connection == _commands);
                }
            }
            catch (Exception e) when (e is TimeoutException or ObjectDisposedException)
            {
                // The connection counts as broken.
            }

            _isClosed = true;
        }

        private void Take(string message, bool isOfCommands)
        {
            if (!isOfCommands || message[0] == '>')
            {
                Invalidate(message);
                return;
            }

            WholeRun.Require(
                _overwrittenKey is null || !Cache.ContainsKey(_overwrittenKey),
                $"Tracking: a client gets a reply before the invalidation of its own write to {_overwrittenKey}");
            _overwrittenKey = null;
            var (command, reply) = _unanswered.Dequeue();
            if (command is ["GET" or "EVAL_RO", .., var key] && message[0] != '-')
            {
                // Two connections have no common order, so Redis's manual tells such clients not to cache a reply that may be overtaken.
                var mayBeOvertaken = _messages is not null && (_isFlushedInFlight || _invalidatedInFlight.Contains(key));
                if (!mayBeOvertaken)
                {
                    Cache[key] = message;
                }
            }
            else if (isNoLoop && command is ["SET" or "DEL" or "APPEND", var written, ..])
            {
                Cache.Remove(written); // With NOLOOP, that is the client's own job.
            }
            else if (_messages is null && command is ["SET" or "APPEND", var changed, ..] && message[0] != '-')
            {
                _overwrittenKey = changed;
            }

            reply.SetResult(message);
        }

        private void Invalidate(string message)
        {
            var isFlush = !message.EndsWith("]]", StringComparison.Ordinal);
            run.Count(isFlush ? "cache flushed" : "key invalidated");
            if (isFlush)
            {
                Cache.Clear();
                _isFlushedInFlight = true;
                return;
            }

            var key = message[(message.LastIndexOf('$') + 1)..^2];
            Cache.Remove(key);
            _invalidatedInFlight.Add(key);
        }
    }
}
