using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;
using Flotilla.Wire.Sockets;

namespace Flotilla.Server.Redis;

/// <summary>
/// What a client has subscribed to, and the messages that wait for it. Any thread adds a message and wakes the client's own task, which
/// alone writes to the connection, between two replies. Members are for that task, except where they say otherwise.
/// </summary>
internal sealed class Subscriptions(RedisClient client)
{
    /// <summary>The most bytes of messages that wait for one client, as in Redis. Its connection is closed if there are more.</summary>
    public const long MaxWaitingBytes = 32 << 20;

    private static readonly string[] Usual = ["pubsub", "noscript", "loading", "stale"];

    private readonly Lock _gate = new();
    private readonly HashSet<string> _channels = new(StringComparer.Ordinal);
    private readonly HashSet<string> _patterns = new(StringComparer.Ordinal);
    private readonly Queue<Delivery> _waiting = new();
    private TaskCompletionSource _arrival = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _waitingBytes;
    private bool _isClosed;

    /// <summary>The commands of publishers and subscribers.</summary>
    public static RedisCommand[] All { get; } =
    [
        new("subscribe", -2, Usual, SubscribeAsync) { IsControl = true },
        new("psubscribe", -2, Usual, SubscribeAsync) { IsControl = true },
        new("unsubscribe", -1, Usual, UnsubscribeAsync) { IsControl = true },
        new("punsubscribe", -1, Usual, UnsubscribeAsync) { IsControl = true },
        new("publish", 3, ["pubsub", "loading", "stale", "fast"], PublishAsync),
        new("pubsub", -2, ["pubsub", "loading", "stale"], InspectAsync),
    ];

    /// <summary>How many channels and patterns it has subscribed to.</summary>
    public int Count => _channels.Count + _patterns.Count;

    /// <summary>Completes when a message waits.</summary>
    public Task Arrival
    {
        get
        {
            lock (_gate)
            {
                return _arrival.Task;
            }
        }
    }

    /// <summary>Why a command is refused now; null if it is not. In version 2, a message could be taken for a reply.</summary>
    public string? Objection(RedisCommand entry) =>
        Count == 0 || client.Protocol == 3 || entry.Name is "ping" or "quit" or "reset"
            or "subscribe" or "psubscribe" or "unsubscribe" or "punsubscribe" ? null
        : $"ERR Can't execute '{entry.Name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";

    /// <summary>Adds a message to those that wait. False if there are too many: the connection must be closed. Any thread.</summary>
    public bool TryAdd(in Delivery delivery)
    {
        lock (_gate)
        {
            if (_isClosed)
            {
                return true;
            }

            if (_waitingBytes + delivery.Cost > MaxWaitingBytes || !client.Server.Subscribers.Waiting.TryTake(delivery.Cost))
            {
                _isClosed = true;
                return false;
            }

            _waitingBytes += delivery.Cost;
            _waiting.Enqueue(delivery);
            _arrival.TrySetResult();
            return true;
        }
    }

    /// <summary>Writes the next message that waits. Returns false if there is none.</summary>
    public bool TryWrite(RespWriter to)
    {
        Delivery next;
        lock (_gate)
        {
            if (!_waiting.TryDequeue(out next))
            {
                if (_arrival.Task.IsCompleted)
                {
                    _arrival = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                }

                return false;
            }

            _waitingBytes -= next.Cost;
        }

        client.Server.Subscribers.Waiting.Return(next.Cost);
        to.WritePushHeader(next.Pattern is null ? 3 : 4);
        to.WriteBulkString(next.Pattern is null ? "message"u8 : "pmessage"u8);
        if (next.Pattern is { } pattern)
        {
            to.WriteBulkString(pattern.Span);
        }

        to.WriteBulkString(next.Channel.Span);
        to.WriteBulkString(next.Message.Span);
        return true;
    }

    /// <summary>Closes the client's connection. Any thread.</summary>
    public void Close() => client.Abort();

    /// <summary>Ends all subscriptions, and drops the messages that wait.</summary>
    public void End()
    {
        Leave(_channels, isPattern: false);
        Leave(_patterns, isPattern: true);
        lock (_gate)
        {
            client.Server.Subscribers.Waiting.Return(_waitingBytes);
            _waitingBytes = 0;
            _waiting.Clear();
        }

        void Leave(HashSet<string> names, bool isPattern)
        {
            foreach (var name in names)
            {
                client.Server.Subscribers.Remove(this, name, isPattern);
                client.Server.Subscribers.Subscribed.Return(CostOf(name));
            }

            names.Clear();
        }
    }

    private static bool IsPattern(RespCommand command) => command[0].Span[0] is (byte)'p' or (byte)'P';

    // A name is kept as two strings and as bytes, in three tables.
    private static long CostOf(string name) => (5L * name.Length) + 400;

    private HashSet<string> Names(bool isPattern) => isPattern ? _patterns : _channels;

    private static ValueTask SubscribeAsync(RedisClient client, RespCommand command)
    {
        if (Refuses(client, "subscribe") || IsInTransaction(client, command))
        {
            return default;
        }

        var (own, isPattern) = (client.Subscriptions, IsPattern(command));
        for (var i = 1; i < command.Count; i++)
        {
            var name = Subscribers.NameOf(command[i]);
            if (!own.Names(isPattern).Contains(name))
            {
                if (!client.Server.Subscribers.Subscribed.TryTake(CostOf(name)))
                {
                    return client.Fail("OOM this node has no memory for more subscriptions; those that were confirmed stay");
                }

                own.Names(isPattern).Add(name);
                client.Server.Subscribers.Add(own, command[i], isPattern);
            }

            own.Confirm(isPattern ? "psubscribe"u8 : "subscribe"u8, command[i]);
        }

        return default;
    }

    private static async ValueTask UnsubscribeAsync(RedisClient client, RespCommand command)
    {
        if (IsInTransaction(client, command))
        {
            return;
        }

        var (own, isPattern) = (client.Subscriptions, IsPattern(command));
        var names = own.Names(isPattern);
        string[] leaving = command.Count == 1
            ? [.. names]
            : [.. Enumerable.Range(1, command.Count - 1).Select(i => Subscribers.NameOf(command[i]))];
        foreach (var name in leaving)
        {
            client.Server.Subscribers.Remove(own, name, isPattern);
        }

        await client.SendMessagesAsync(); // None may come behind the confirmation.
        foreach (var name in leaving)
        {
            client.Server.Subscribers.Subscribed.Return(names.Remove(name) ? CostOf(name) : 0);
            own.Confirm(isPattern ? "punsubscribe"u8 : "unsubscribe"u8, System.Text.Encoding.Latin1.GetBytes(name));
        }

        if (leaving.Length == 0)
        {
            own.Confirm(isPattern ? "punsubscribe"u8 : "unsubscribe"u8, null);
        }
    }

    private void Confirm(ReadOnlySpan<byte> what, ReadOnlyMemory<byte>? name)
    {
        client.Push.WritePushHeader(3);
        client.Push.WriteBulkString(what);
        if (name is { } text)
        {
            client.Push.WriteBulkString(text.Span);
        }
        else
        {
            client.Push.WriteNull();
        }

        client.Push.WriteInteger(Count);
    }

    private static async ValueTask PublishAsync(RedisClient client, RespCommand command)
    {
        var options = client.Server.Options;
        if (command[1].Length > options.MaxKeyBytes || command[2].Length > options.MaxValueBytes)
        {
            client.Reply.WriteError(
                $"ERR a channel may have {options.MaxKeyBytes} bytes and a message {options.MaxValueBytes}; nothing was published");
        }
        else if (!Refuses(client, "publish"))
        {
            if (EventLoop.Current is not null && !client.Server.Subscribers.IsQuick(command[1]))
            {
                await Task.Yield();
            }

            client.Reply.WriteInteger(client.Served.Broadcast is { } all
                ? all.Publish(command[1], command[2])
                : client.Server.Subscribers.Take(command[1], command[2]));
        }
    }

    /// <summary><c>PUBSUB</c>, which speaks of this node's clients only, as in a cluster of Redis.</summary>
    private static async ValueTask InspectAsync(RedisClient client, RespCommand command)
    {
        await Task.Yield(); // Matching a pattern may take too long for a loop.
        var part = System.Text.Encoding.UTF8.GetString(command[1].Span).ToLowerInvariant();
        var (reply, subscribers) = (client.Reply, client.Server.Subscribers);
        switch (part, command.Count)
        {
            case ("channels" or "numsub" or "numpat", _) when Refuses(client, $"pubsub {part}"):
                break;
            case ("channels", 2 or 3):
                var channels = subscribers.ChannelsLike(command.Count == 3 ? command[2] : "*"u8.ToArray());
                reply.WriteArrayHeader(channels.Count);
                channels.ForEach(channel => reply.WriteBulkString(channel.Span));
                break;
            case ("numsub", _):
                reply.WriteArrayHeader(2 * (command.Count - 2));
                for (var i = 2; i < command.Count; i++)
                {
                    reply.WriteBulkString(command[i].Span);
                    reply.WriteInteger(subscribers.CountOf(command[i]));
                }

                break;
            case ("numpat", 2):
                reply.WriteInteger(subscribers.PatternCount);
                break;
            case ("channels", _):
                reply.WriteError("ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.");
                break;
            case ("numpat", _):
                reply.WriteError(RedisErrors.WrongCount("pubsub|numpat"));
                break;
            default:
                reply.WriteError(RedisErrors.UnknownPart("pubsub", command[1]));
                break;
        }
    }

    private static bool Refuses(RedisClient client, string what) => ConnectionCommands.Refuses(client, what, right: null);

    /// <summary>Refuses a command behind <c>MULTI</c>. Its confirmations have no place in the reply to <c>EXEC</c>.</summary>
    private static bool IsInTransaction(RedisClient client, RespCommand command)
    {
        if (client.Transaction.IsOpen)
        {
            var refusal = $"ERR {Subscribers.NameOf(command[0]).ToUpperInvariant()} inside MULTI is not allowed";
            client.Reply.WriteError(client.Transaction.Refuse(command, refusal));
        }

        return client.Transaction.IsOpen;
    }
}
