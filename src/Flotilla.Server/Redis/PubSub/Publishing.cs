using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// <c>PUBLISH</c> and <c>SPUBLISH</c>. On the standalone port they wait for the other nodes, so the commands that a client sends together
/// share one round trip. On the cluster port they count only this node's subscribers and do not wait, as in Redis Cluster.
/// </summary>
internal sealed class Publishing(RedisClient client)
{
    /// <summary>The error for a channel name that is reserved for messages between nodes (<see cref="ChannelNames"/>).</summary>
    public const string Reserved = "ERR a channel must not begin with the 16 bytes that nodes use among themselves";

    private const int MaxMessages = 1024;
    private const int MaxBytes = 256 << 10;
    private const int RetainedCapacity = 16;

    /// <summary>The most deliveries and pattern matches that are done on an event loop. More are done in the thread pool.</summary>
    private const int MaxWorkOnEventLoop = 4000;

    private readonly List<ChannelMessage> _messages = [];
    private RedisCommand? _entry; // The queued command. Null outside a pipeline, where the caller begins and ends the reply.
    private long _bytes;
    private long _work; // The estimated number of deliveries and pattern matches for the queued messages.

    /// <summary>True if messages are queued for <see cref="FinishAsync"/>.</summary>
    public bool Any => _messages.Count > 0;

    /// <summary>True if more messages may be queued. The queue is bounded, because other publishers wait while it is delivered.</summary>
    public bool HasCapacity => _messages.Count < MaxMessages && _bytes < MaxBytes && _work < MaxWorkOnEventLoop / 2;

    /// <summary>Executes one <c>PUBLISH</c> or <c>SPUBLISH</c> outside a pipeline.</summary>
    public static ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        if (SizeRefusal(client, command) is { } problem)
        {
            return client.Fail(problem);
        }

        if (client.Transaction.IsRunning && !UserLimits.Allow(client.State, command[1]))
        {
            client.NoteRefusal("publish", "The user has no permission for the channel at EXEC.");
            return client.Fail(UserLimits.ChangedSinceMulti);
        }

        var alone = new Publishing(client);
        alone.Add(ChannelOf(command), command[2]);
        return alone.PublishAsync();
    }

    /// <summary>Adds a command if it is a valid <c>PUBLISH</c>.</summary>
    public bool TryAdd(RedisCommand entry, RespCommand command)
    {
        // All queued messages are counted under one command, so PUBLISH and SPUBLISH are not mixed.
        var differsFromQueued = Any && !ReferenceEquals(entry, _entry);
        if (!entry.Publishes || differsFromQueued || SizeRefusal(client, command) is not null)
        {
            return false;
        }

        _entry = entry;
        Add(ChannelOf(command), command[2]);
        return true;
    }

    /// <summary>Publishes the messages, and writes the replies.</summary>
    public async ValueTask FinishAsync()
    {
        await client.FlushAsync(); // Finished replies must not wait for other nodes.
        client.Replies.Begin(_entry);
        await PublishAsync();
        client.Meter.End();
        client.Trace.End(_entry!, default, Math.Max(1, _messages.Count));
        _messages.Clear();
        _messages.Capacity = Math.Min(_messages.Capacity, RetainedCapacity);
        _bytes = 0;
        _work = 0;
    }

    /// <summary>Queues a message for <see cref="SendAsync"/>.</summary>
    public void Add(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message)
    {
        _messages.Add(new ChannelMessage(channel, message));
        _bytes += channel.Length + message.Length;
        _work += client.Server.Subscribers.CountOf(channel) + client.Server.Subscribers.PatternCount;
    }

    /// <summary>Publishes the messages without a reply, and returns how many subscribers each has reached.</summary>
    public async ValueTask<int[]> SendAsync()
    {
        var subscribers = client.Server.Subscribers;
        if (EventLoop.Current is not null && (_work > MaxWorkOnEventLoop || subscribers.PatternCount > 0))
        {
            await Task.Yield();
        }

        if (client.Served.Broadcast is not { } allNodes)
        {
            return [.. _messages.Select(message => subscribers.Take(message, ISubscribers.Released))];
        }

        return client.Ends.IsCluster ? allNodes.Publish(_messages) : await allNodes.PublishInOrderAsync(_messages);
    }

    /// <summary>The error for a channel or message that is too long, or a channel that is reserved; otherwise null.</summary>
    public static string? SizeRefusal(RedisClient client, RespCommand command)
    {
        var options = client.Server.Options;
        if (command[1].Length > options.MaxKeyBytes || command[2].Length > options.MaxValueBytes)
        {
            return $"ERR a channel may have at most {options.MaxKeyBytes} bytes and a message at most {options.MaxValueBytes}; nothing "
                + "was published";
        }

        return ChannelNames.IsReserved(command[1].Span) ? Reserved : null;
    }

    /// <summary>The channel of a <c>PUBLISH</c> or <c>SPUBLISH</c>, under the name that nodes use internally.</summary>
    public static ReadOnlyMemory<byte> ChannelOf(RespCommand command) =>
        RespArguments.Is(command[0], "spublish") ? ChannelNames.OfSharded(command[1].Span) : command[1];

    private async ValueTask PublishAsync()
    {
        // If the client may not publish, RefuseIfForbidden writes an error reply and a line of the audit log. Repeat that for each message.
        while (Any && client.RefuseIfForbidden("publish", permission: null))
        {
            _messages.RemoveAt(0);
            EndReply();
        }

        if (!Any)
        {
            return;
        }

        foreach (var count in await SendAsync())
        {
            client.Reply.WriteInteger(count);
            EndReply();
        }
    }

    private void EndReply()
    {
        if (_entry is not null)
        {
            client.Replies.End();
        }
    }
}
