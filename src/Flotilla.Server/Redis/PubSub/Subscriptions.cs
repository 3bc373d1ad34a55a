using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// A client's subscriptions and pending messages. Any thread may add a message and wake the client's own task. Only that task writes to the
/// connection, between two replies. Members must be called from that task, unless they say otherwise.
/// <para>A queued message is sent only once its release task completes (<see cref="SharedMessage.Release"/>). If that task gives a reason
/// instead, the client has missed the message, and is disconnected so that it learns of the gap.</para>
/// </summary>
internal sealed class Subscriptions(RedisClient client)
{
    /// <summary>The maximum size of one client's queued messages, as in Redis. A client that exceeds it is disconnected.</summary>
    public const long MaxWaitingBytes = 32 << 20;

    private const int FlushBytes = 8 << 10;

    private static readonly string[] UsualFlags = ["pubsub", "noscript", "loading", "stale"];

    private readonly Lock _lock = new();
    private readonly HashSet<string> _channels = new(StringComparer.Ordinal);
    private readonly HashSet<string> _patterns = new(StringComparer.Ordinal);
    private readonly HashSet<string> _sharded = new(StringComparer.Ordinal); // Keyed by the names that nodes use internally.
    private readonly Queue<Delivery> _waiting = new();
    private TaskCompletionSource _arrival = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile Caller? _checkedCaller; // The caller whose permissions were checked last.
    private long _waitingBytes;
    private long _subscribedBytes;
    private bool _isClosed;

    /// <summary>The commands of publishers and subscribers.</summary>
    public static RedisCommand[] All { get; } =
    [
        new("subscribe", -2, UsualFlags, SubscribeAsync) { IsControl = true },
        new("psubscribe", -2, UsualFlags, SubscribeAsync) { IsControl = true },
        new("ssubscribe", -2, UsualFlags, SubscribeAsync) { IsControl = true, FirstKey = 1, LastKey = -1, KeyStep = 1 },
        new("unsubscribe", -1, UsualFlags, UnsubscribeAsync) { IsControl = true },
        new("punsubscribe", -1, UsualFlags, UnsubscribeAsync) { IsControl = true },
        new("sunsubscribe", -1, UsualFlags, UnsubscribeAsync) { IsControl = true },
        new("publish", 3, ["pubsub", "loading", "stale", "fast"], Publishing.RunAsync),
        new("spublish", 3, ["pubsub", "loading", "stale", "fast"], Publishing.RunAsync) { FirstKey = 1, LastKey = 1, KeyStep = 1 },
        new("pubsub", -2, ["pubsub", "loading", "stale"], PubSubCommand.RunAsync),
    ];

    /// <summary>The total number of the client's subscriptions to channels and patterns.</summary>
    public int Count => _channels.Count + _patterns.Count + _sharded.Count;

    /// <summary>The numbers of channels, patterns and sharded channels. Any thread may read them.</summary>
    public (int Channels, int Patterns, int Sharded) Counts => (_channels.Count, _patterns.Count, _sharded.Count);

    /// <summary>The timestamp of the first subscription. Any thread that has found this client among the subscribers may read it.</summary>
    public long Since { get; private set; }

    /// <summary>The sequence number of the oldest queued message; null if the queue is empty. Any thread may read it.</summary>
    public long? Oldest
    {
        get
        {
            lock (_lock)
            {
                return _waiting.TryPeek(out var first) ? first.Message.Number : null;
            }
        }
    }

    /// <summary>The memory of the queued messages, as if no other client shared them. Any thread may read it.</summary>
    public long WaitingBytes
    {
        get
        {
            lock (_lock)
            {
                return _waitingBytes + (_waiting.Count * SharedMessage.OwnBytes);
            }
        }
    }

    /// <summary>True if the client has asked not to be disconnected when others need memory. Any thread may read it.</summary>
    public bool IsSpared => client.Stream.IsSpared;

    /// <summary>Completes when <see cref="SendAsync"/> has something to do.</summary>
    public Task Arrival
    {
        get
        {
            lock (_lock)
            {
                return _arrival.Task;
            }
        }
    }

    /// <summary>Why a command is refused while subscribed; null if it is not. In RESP2, a message could be mistaken for a reply.</summary>
    public string? Refusal(RedisCommand entry)
    {
        if (Count == 0 || client.State.Protocol == 3)
        {
            return null;
        }

        var isAllowed = entry.Name is "ping" or "quit" or "reset"
            or "subscribe" or "psubscribe" or "ssubscribe" or "unsubscribe" or "punsubscribe" or "sunsubscribe";
        return isAllowed
            ? null
            : $"ERR Can't execute '{entry.Name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    }

    /// <summary>Queues a message. False if the queue is full, or the connection is closed. Any thread may call this.</summary>
    public bool TryAdd(in Delivery delivery)
    {
        lock (_lock)
        {
            _isClosed |= _waitingBytes + delivery.Cost > MaxWaitingBytes;
            if (_isClosed)
            {
                return false;
            }

            client.Server.Subscribers.Hold(delivery.Message);
            _waitingBytes += delivery.Cost;
            _waiting.Enqueue(delivery);
            _arrival.TrySetResult();
            return true;
        }
    }

    /// <summary>
    /// Sends the messages that are queued now, each as soon as it is released for delivery. Messages that arrive meanwhile stay in the
    /// queue, so that commands get their turn.
    /// </summary>
    /// <exception cref="IOException">The connection is broken, the client has missed a message, or it has lost its permissions.</exception>
    public async ValueTask SendAsync()
    {
        int messagesLeft;
        lock (_lock)
        {
            messagesLeft = _waiting.Count;
            if (_arrival.Task.IsCompleted)
            {
                _arrival = new(TaskCreationOptions.RunContinuationsAsynchronously);
            }
        }

        if (Count > 0)
        {
            CheckPermissions();
        }

        for (; messagesLeft > 0; messagesLeft--)
        {
            var release = PeekOldest().Message.Release;
            if (!release.IsCompleted)
            {
                await client.FlushAsync();
            }

            var reasonWhyMissed = await release;
            if (reasonWhyMissed is null)
            {
                CheckPermissions();
                await WriteAsync(PeekOldest());
            }
            else if (PeekOldest().Missed is not null)
            {
                client.Server.Subscribers.CloseMissed(); // Close all affected clients at once, so that the log gets only one line.
                throw new IOException("This subscriber has missed messages.");
            }

            Drop(1);
        }

        await client.FlushAsync();
    }

    /// <summary>Makes the client's task check its permissions, if they may have changed. Any thread may call this.</summary>
    public void ReviewPermissions()
    {
        if (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer)
        {
            return;
        }

        var mayHaveChanged = _checkedCaller is not { } known || authorizer.Renew(known) != known;
        if (mayHaveChanged)
        {
            Wake();
        }
    }

    /// <summary>Completes <see cref="Arrival"/>. Any thread may call this.</summary>
    public void Wake()
    {
        lock (_lock)
        {
            _arrival.TrySetResult();
        }
    }

    /// <summary>Closes the client's connection, and frees the memory of its messages at once. Any thread may call this.</summary>
    public void Close()
    {
        lock (_lock)
        {
            _isClosed = true;
        }

        client.AbortAfterPop();
        Drop(int.MaxValue);
    }

    /// <summary>
    /// Closes the connection if a queued message will never be released. Returns the reason if this call closed it, and otherwise null. Any
    /// thread may call this.
    /// </summary>
    public string? CloseIfMissed()
    {
        string? reason;
        lock (_lock)
        {
            reason = _isClosed
                ? null
                : _waiting.Select(static delivery => delivery.Missed).FirstOrDefault(static missed => missed is not null);
            _isClosed |= reason is not null;
        }

        if (reason is not null)
        {
            Close();
        }

        return reason;
    }

    /// <summary>Ends all subscriptions, and drops the queued messages.</summary>
    public void End()
    {
        Leave(_channels, isPattern: false);
        Leave(_sharded, isPattern: false);
        Leave(_patterns, isPattern: true);
        client.Server.Subscribers.Forget(this);
        ReleaseMemory(_subscribedBytes);
        Drop(int.MaxValue);

        void Leave(HashSet<string> names, bool isPattern)
        {
            foreach (var name in names)
            {
                client.Server.Subscribers.Remove(this, name, isPattern);
            }

            names.Clear();
        }
    }

    private Delivery PeekOldest()
    {
        lock (_lock)
        {
            return _isClosed ? throw new IOException("This subscriber has missed messages.") : _waiting.Peek();
        }
    }

    private void Drop(int count)
    {
        lock (_lock)
        {
            for (; count > 0 && _waiting.TryDequeue(out var first); count--)
            {
                _waitingBytes -= first.Cost;
                client.Server.Subscribers.Drop(first.Message);
            }
        }
    }

    private void CheckPermissions()
    {
        const string What = "receive messages";
        if (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer)
        {
            return;
        }

        var caller = client.State.Caller!;
        var hasLostChannel = caller != _checkedCaller && caller.User?.Channels is not null
            && !Enum.GetValues<Kind>().All(AreAllowed);
        var isRefused = hasLostChannel
            ? authorizer.RefusesBeyondLimit(caller, What, channel: null)
            : authorizer.Check(caller, permission: null, What) is not null;
        if (isRefused)
        {
            throw new IOException("The permissions of this subscriber have expired or were revoked.");
        }

        _checkedCaller = caller;
    }

    private bool AreAllowed(Kind kind) =>
        Names(kind).All(name => UserLimits.Allow(client.State, ClientNameOf(name), kind == Kind.Pattern));

    private ValueTask WriteAsync(in Delivery delivery)
    {
        if (delivery.Message.Audience?.Has(client) == false)
        {
            return default;
        }

        var writer = client.Replies.Push;
        var (channel, payload) = delivery.Message.Content;
        if (delivery.Pattern is { } pattern)
        {
            writer.WritePushHeader(4);
            writer.WriteBulkString("pmessage"u8);
            writer.WriteBulkString(pattern.Span);
        }
        else
        {
            writer.WritePushHeader(3);
            writer.WriteBulkString(ChannelNames.IsSharded(channel.Span) ? "smessage"u8 : "message"u8);
        }

        writer.WriteBulkString(ChannelNames.Shown(channel).Span);
        if (payload.Length > RequestMemory.Small && client.State.Silence == ReplySilence.None)
        {
            return client.Replies.SendValueAsync(payload); // No subscriber needs a copy.
        }

        writer.WriteBulkString(payload.Span);
        return client.FlushAsync(FlushBytes);
    }

    private bool TryReserve(long bytes)
    {
        if (!client.Server.SubscriptionMemory.TryTake(bytes, _subscribedBytes))
        {
            return false;
        }

        _subscribedBytes += bytes;
        return true;
    }

    private void ReleaseMemory(long bytes)
    {
        client.Server.SubscriptionMemory.Return(bytes);
        _subscribedBytes -= bytes;
    }

    private static Kind KindOf(RespCommand command)
    {
        if (RespArguments.Is(command[0], "psubscribe") || RespArguments.Is(command[0], "punsubscribe"))
        {
            return Kind.Pattern;
        }

        return RespArguments.Is(command[0], "ssubscribe") || RespArguments.Is(command[0], "sunsubscribe") ? Kind.Sharded : Kind.Channel;
    }

    // Converts an argument to the channel name that nodes use internally.
    private static ReadOnlyMemory<byte> NameOf(ReadOnlyMemory<byte> argument, Kind kind) =>
        kind == Kind.Sharded ? ChannelNames.OfSharded(argument.Span) : argument;

    private static ReadOnlyMemory<byte> ClientNameOf(string name) => ChannelNames.Shown(System.Text.Encoding.Latin1.GetBytes(name));

    private HashSet<string> Names(Kind kind) => kind switch
    {
        Kind.Pattern => _patterns,
        Kind.Sharded => _sharded,
        _ => _channels,
    };

    private static ValueTask SubscribeAsync(RedisClient client, RespCommand command)
    {
        if (client.RefuseIfForbidden("subscribe", permission: null) || RefuseInTransaction(client, command))
        {
            return default;
        }

        if (RespArguments.Of(command).Any(static name => ChannelNames.IsReserved(name.Span)))
        {
            return client.Fail(Publishing.Reserved);
        }

        var subscriptions = client.Subscriptions;
        var kind = KindOf(command);
        for (var i = 1; i < command.Count; i++)
        {
            var name = Subscribers.NameOf(NameOf(command[i], kind));
            if (!subscriptions.Names(kind).Contains(name))
            {
                if (!subscriptions.TryReserve(SubscriptionMemory.CostOf(name)))
                {
                    return client.Fail(SubscriptionMemory.Full);
                }

                if (subscriptions.Count == 0)
                {
                    subscriptions.Since = Machine.Current.GetTimestamp();
                }

                subscriptions.Names(kind).Add(name);
                client.Server.Subscribers.Add(subscriptions, NameOf(command[i], kind), kind == Kind.Pattern);
            }

            subscriptions.Confirm(kind, "subscribe", command[i]);
        }

        return default;
    }

    private static async ValueTask UnsubscribeAsync(RedisClient client, RespCommand command)
    {
        if (RefuseInTransaction(client, command))
        {
            return;
        }

        var subscriptions = client.Subscriptions;
        var kind = KindOf(command);
        var names = subscriptions.Names(kind);
        string[] leaving = command.Count == 1
            ? [.. names]
            : [.. Enumerable.Range(1, command.Count - 1).Select(i => Subscribers.NameOf(NameOf(command[i], kind)))];
        foreach (var name in leaving.Where(names.Contains))
        {
            client.Server.Subscribers.Remove(subscriptions, name, kind == Kind.Pattern);
        }

        await subscriptions.SendAsync(); // No message may be sent after the confirmation.
        foreach (var name in leaving)
        {
            subscriptions.ReleaseMemory(names.Remove(name) ? SubscriptionMemory.CostOf(name) : 0);
            subscriptions.Confirm(kind, "unsubscribe", ClientNameOf(name));
        }

        if (leaving.Length == 0)
        {
            subscriptions.Confirm(kind, "unsubscribe", null);
        }

        if (subscriptions.Count == 0)
        {
            subscriptions.End();
        }
    }

    // As in Redis, sharded channels are counted separately.
    private void Confirm(Kind kind, string what, ReadOnlyMemory<byte>? name)
    {
        client.Replies.Push.WritePushHeader(3);
        client.Replies.Push.WriteBulkString(kind switch { Kind.Pattern => "p", Kind.Sharded => "s", _ => "" } + what);
        if (name is { } text)
        {
            client.Replies.Push.WriteBulkString(text.Span);
        }
        else
        {
            client.Replies.Push.WriteNull();
        }

        client.Replies.Push.WriteInteger(kind == Kind.Sharded ? _sharded.Count : Count - _sharded.Count);
    }

    /// <summary>Refuses a command after <c>MULTI</c>, because its confirmations can't be part of the reply to <c>EXEC</c>.</summary>
    private static bool RefuseInTransaction(RedisClient client, RespCommand command)
    {
        if (client.Transaction.IsOpen)
        {
            var refusal = $"ERR {Subscribers.NameOf(command[0]).ToUpperInvariant()} inside MULTI is not allowed";
            client.Reply.WriteError(client.Transaction.Refuse(command, refusal));
        }

        return client.Transaction.IsOpen;
    }

    private enum Kind
    {
        Channel,
        Pattern,
        Sharded,
    }
}
