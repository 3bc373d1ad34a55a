using Flotilla.Backup.Rebuild;
using Flotilla.Redis;
using Flotilla.Server;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Reports the keys that change on one master, without their databases. It uses <c>CLIENT TRACKING</c> in broadcasting mode, or else
/// keyspace notifications if they are enabled. It changes no setting of the server. One caller at a time.
/// </summary>
/// <param name="master">The server.</param>
/// <param name="match">Only keys that match this pattern are reported.</param>
internal sealed class ChangeFeed(RedisLink master, byte[] match) : IDisposable
{
    // Generic commands, strings, lists, sets, hashes, sorted sets, expiry, eviction and streams. "A" stands for all of them.
    private const string NeededClasses = "g$lshzxet";

    private readonly List<byte[]> _changed = [];
    private FeedConnection? _messages;

    // A connection with a subscription can't run INFO in RESP2, so queries have their own.
    private FeedConnection? _queries;

    // The value of notify-keyspace-events; null if the feed uses tracking.
    private string? _notifications;
    private bool _wasFlushed;

    /// <summary>The server.</summary>
    public RedisLink Master => master;

    /// <summary>The server's state at the last poll that found no gap.</summary>
    public ServerState State { get; private set; } = null!;

    /// <summary>Subscribes to the changes. Call it once, first.</summary>
    /// <exception cref="CopyException">The server can't be followed.</exception>
    public async Task OpenAsync(TimeSpan timeout, CopyRetries retries)
    {
        _queries = new FeedConnection(await master.DetachAsync(), master.Address, timeout, retries);
        State = await ReadStateAsync();
        if (State.Role is null)
        {
            throw new CopyException($"Redis at {master.Address} refuses INFO, which --follow needs");
        }

        if (State.Role is not "master")
        {
            // During a failover, the address may soon lead to the new master.
            throw new CopyException($"Redis at {master.Address} is a replica, which may lag behind. Follow its master instead")
            {
                IsRecoverable = true,
            };
        }

        _messages = new FeedConnection(await master.DetachAsync(), master.Address, timeout, retries) { TakesMessage = TakeMessage };
        if (await TryTrackingAsync() is { } refusal && !await TryNotificationsAsync())
        {
            throw new CopyException(
                $"Redis at {master.Address} can't be followed. It refuses CLIENT TRACKING ({refusal}). Keyspace notifications can replace "
                + "it only if notify-keyspace-events includes KA, and if CONFIG GET, PSUBSCRIBE and INFO commandstats are allowed");
        }
    }

    /// <summary>Returns the keys that have changed since the last poll, including every change that <see cref="State"/> counts.</summary>
    /// <exception cref="CopyException">There was a <see cref="Gap"/>.</exception>
    public async Task<byte[][]> PollAsync()
    {
        var state = await ReadStateAsync();

        // Redis sends invalidations at the end of an iteration of its event loop, so they may follow the reply to the first PING. The
        // second PING runs in a later iteration, so its reply follows them.
        await PingAsync();
        await PingAsync();
        var gap = state.GapSince(State) ?? (_wasFlushed ? "has flushed a database" : null);
        if (gap is null && _notifications is not null && _notifications != await ReadNotificationsAsync())
        {
            gap = "has changed notify-keyspace-events";
        }

        if (gap is not null)
        {
            throw Gap.Because($"Redis at {master.Address} {gap}");
        }

        State = state;
        var changed = _changed.ToArray();
        _changed.Clear();
        return changed;
    }

    /// <summary>The server's present state. Unlike <see cref="State"/>, it counts every change that a poll has returned.</summary>
    public Task<ServerState> ReadStateAsync() => ServerState.ReadAsync(QueryAsync);

    /// <summary>Closes the connections, which ends the subscription.</summary>
    public void Dispose()
    {
        _messages?.Dispose();
        _queries?.Dispose();
    }

    // A server that is loading its data or running a long script refuses commands only for a while.
    private RespReply ThrowIfBusy(RespReply reply) =>
        reply.Kind == RespReplyKind.Error && reply.Text.Split(' ')[0] is "LOADING" or "BUSY"
            ? throw Gap.Because($"Redis at {master.Address} is busy: {Printable.Field(reply.Text)}")
            : reply;

    private async Task<RespReply> QueryAsync(string words) => ThrowIfBusy(await _queries!.CallAsync(words));

    private async Task PingAsync()
    {
        if (ThrowIfBusy(await _messages!.CallAsync("PING")) is { Kind: RespReplyKind.Error } refusal)
        {
            throw new CopyException($"Redis at {master.Address} refuses PING, which --follow needs: {Printable.Field(refusal.Text)}");
        }
    }

    // Returns null, or the error with which the server refuses.
    private async Task<string?> TryTrackingAsync()
    {
        var reply = ThrowIfBusy(await _messages!.CallAsync("HELLO 3"));
        if (reply.Kind != RespReplyKind.Error)
        {
            reply = ThrowIfBusy(await _messages.CallAsync("CLIENT TRACKING ON BCAST PREFIX", Glob.PrefixOf(match).ToArray()));
        }

        return reply.Kind == RespReplyKind.Error ? Printable.Field(reply.Text) : null;
    }

    private async Task<bool> TryNotificationsAsync()
    {
        _notifications = await ReadNotificationsAsync();
        var hasAllClasses = _notifications.Contains('A') || NeededClasses.All(_notifications.Contains);
        var channels = _notifications.Contains('K') ? "__keyspace@*" : _notifications.Contains('E') ? "__keyevent@*" : null;

        // Notifications do not report flushes, so only the statistics of commands can reveal them.
        return hasAllClasses && channels is not null && State.CountsCommands
            && ThrowIfBusy(await _messages!.CallAsync($"PSUBSCRIBE {channels}")).Kind != RespReplyKind.Error;
    }

    private async Task<string> ReadNotificationsAsync() =>
        (await QueryAsync("CONFIG GET notify-keyspace-events")).Items is [_, var value] ? value.Text : "";

    private bool TakeMessage(RespReply message)
    {
        switch (message.Items)
        {
            case [{ Text: "invalidate" }, { Kind: RespReplyKind.Null }]:
                _wasFlushed = true;
                return true;
            case [{ Text: "invalidate" }, var keys]:
                foreach (var key in keys.Items)
                {
                    Add(key.Bytes.Span);
                }

                return true;
            case [{ Text: "pmessage" }, { Text: "__keyspace@*" }, var channel, _]:
                // The channel is "__keyspace@DATABASE__:KEY".
                Add(channel.Bytes.Span[(channel.Bytes.Span.IndexOf((byte)':') + 1)..]);
                return true;
            case [{ Text: "pmessage" }, _, _, var key]:
                Add(key.Bytes.Span);
                return true;
            default:
                return false;
        }
    }

    private void Add(ReadOnlySpan<byte> key)
    {
        if (Glob.Matches(match, key))
        {
            _changed.Add(key.ToArray());
        }
    }
}
