using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// Publishes the messages of the scripts and transactions that this node's replicas have applied, in the order in which they are added. One
/// round of messages is under way at a time, while the next round collects. Thread-safe.
/// </summary>
/// <param name="maxWaitingBytes">If a round is this large, further messages are dropped, and subscribers are disconnected.</param>
internal sealed class LoggedMessageSender(long maxWaitingBytes)
{
    /// <summary>Enough space for the messages of the largest script or transaction.</summary>
    public const int LargestWriteBytes = 20 << 20;

    /// <summary>The approximate number of bytes that are published together.</summary>
    private const int BytesAtOnce = 1 << 20;

    private readonly long _maxRoundBytes = Math.Max(maxWaitingBytes, LargestWriteBytes);
    private readonly Lock _lock = new();
    private Round _next = new();
    private Round? _current;
    private volatile Task? _sending; // The task that publishes the rounds; null while there are no messages.

    /// <summary>The broadcast to all nodes. It must be set before the first message is added.</summary>
    public IPubSubBroadcast? Broadcast { get; set; }

    /// <inheritdoc cref="IChannels.Publish"/>
    public void Add(LoggedMessage message)
    {
        lock (_lock)
        {
            _next.Groups.Add(message.Group);
            _next.Results.Add((message.Group, message.ResultVersion));
            if (_next.Bytes < _maxRoundBytes)
            {
                _next.Messages.Add(message);
                _next.Bytes += message.Bytes;
            }
            else
            {
                _next.LastDropped[message.Group] = message.Dropped();
            }

            _sending ??= Machine.Current.Pool.Run(SendAsync);
        }
    }

    /// <inheritdoc cref="IChannels.IsPublishing(GroupId)"/>
    public bool IsPublishing(GroupId group)
    {
        if (_sending is null)
        {
            return false;
        }

        lock (_lock)
        {
            return LastRoundOf(group) is not null;
        }
    }

    /// <inheritdoc cref="IChannels.IsPublishing(GroupId, Data.Version)"/>
    public bool IsPublishing(GroupId group, Data.Version resultVersion)
    {
        lock (_lock)
        {
            return _next.Results.Contains((group, resultVersion)) || _current?.Results.Contains((group, resultVersion)) == true;
        }
    }

    /// <inheritdoc cref="IChannels.WhenPublished"/>
    public void WhenPublished(GroupId group, Action action)
    {
        lock (_lock)
        {
            if (LastRoundOf(group) is { } round)
            {
                round.Afterwards.Add(action);
                return;
            }
        }

        action();
    }

    /// <summary>Completes when no message waits, including those that are added meanwhile.</summary>
    public Task SentAsync() => _sending ?? Task.CompletedTask;

    private Round? LastRoundOf(GroupId group)
    {
        if (_next.Groups.Contains(group))
        {
            return _next;
        }

        return _current?.Groups.Contains(group) == true ? _current : null;
    }

    private async Task SendAsync()
    {
        while (BeginRound() is { } round)
        {
            foreach (var messages in InPortions(round.Messages.Concat(round.LastDropped.Values)))
            {
                _ = await Broadcast!.PublishInOrderAsync(messages);
            }

            lock (_lock)
            {
                _current = null;
            }

            round.Afterwards.ForEach(static action => action());
        }
    }

    // Null if no message waits, which ends the sending task.
    private Round? BeginRound()
    {
        lock (_lock)
        {
            if (_next.Groups.Count == 0)
            {
                _sending = null;
                return null;
            }

            _current = _next;
            _next = new Round();
            return _current;
        }
    }

    private static IEnumerable<List<ChannelMessage>> InPortions(IEnumerable<LoggedMessage> messages)
    {
        var portion = new List<ChannelMessage>();
        var bytes = 0;
        foreach (var message in messages)
        {
            if (bytes >= BytesAtOnce)
            {
                yield return portion;
                portion = [];
                bytes = 0;
            }

            portion.Add(LoggedMessageCodec.Encode(message));
            bytes += message.Bytes;
        }

        yield return portion;
    }

    private sealed class Round
    {
        public List<LoggedMessage> Messages { get; } = [];

        public long Bytes { get; set; }

        /// <summary>The shards that have messages in this round.</summary>
        public HashSet<GroupId> Groups { get; } = [];

        /// <summary>The requests that have messages in this round (<see cref="LoggedMessage.ResultVersion"/>).</summary>
        public HashSet<(GroupId Group, Data.Version Version)> Results { get; } = [];

        /// <summary>For each shard, the last of the messages that did not fit.</summary>
        public Dictionary<GroupId, LoggedMessage> LastDropped { get; } = [];

        /// <summary>What runs when the round is published.</summary>
        public List<Action> Afterwards { get; } = [];
    }
}
