using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Server.Redis;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Server.Requests;
using Flotilla.Shards.Hosting;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server;

/// <summary>
/// Connects the replicas of a node, with or without a Redis port, to the pub/sub subscribers at all nodes: it publishes the replicas'
/// keyspace notifications and messages in the background, and counts the subscribers of a channel. Thread-safe.
/// </summary>
internal sealed class NodeChannels : IChannels
{
    /// <summary>The approximate number of bytes of notifications that are published together.</summary>
    private const int BytesAtOnce = 1 << 20;

    private const int EventOverheadBytes = 64;

    /// <summary>The maximum size of the pending events. Further events are dropped, and their subscribers are disconnected.</summary>
    private readonly long _maxWaitingBytes = MemoryBudget.OfProcess.RequestBytes / 2;

    private readonly LoggedMessageSender _messages = new(MemoryBudget.OfProcess.RequestBytes / 2);
    private readonly KeptMessages _kept = new();
    private readonly Lock _lock = new();
    private List<KeyEvent> _waiting = [];
    private long _waitingBytes;
    private Task? _sending; // The task that publishes the waiting events; null while there are none.
    private volatile Served? _served;
    private volatile Subscribers? _subscribers;

    /// <inheritdoc/>
    public KeyEventKinds Notified => _served?.Users?.KeyspaceEvents ?? KeyEventKinds.None;

    /// <summary>Called when the node starts serving. Returns the services that its listeners use.</summary>
    /// <param name="served">The node's services, which include the broadcast to other nodes.</param>
    /// <param name="redis">The node's own Redis listener; null if it has none.</param>
    public Served Serve(Served served, RedisServer? redis)
    {
        var subscribers = redis?.Subscribers ?? new Subscribers(maxWaitingBytes: 0, NullLogger.Instance);
        subscribers.Logged.Kept = _kept;
        if (redis is null)
        {
            // The node has no subscribers, but must still learn which messages its followers can forget.
            served.Broadcast?.Serve(subscribers, hear: static _ => { });
        }

        _subscribers = subscribers;
        _served = served;
        _messages.Broadcast = served.Broadcast;
        return served;
    }

    /// <inheritdoc/>
    public void Count(ReadOnlyMemory<byte> channel, Action<int> report) => _ = CountAsync(channel, report);

    /// <inheritdoc/>
    public void Notify(IReadOnlyList<KeyEvent> events)
    {
        var bytes = events.Sum(static keyEvent => (long)keyEvent.Key.Length + EventOverheadBytes);
        lock (_lock)
        {
            // Dropped events are counted too. A total above the limit tells TakeWaiting that some were dropped.
            _waitingBytes += bytes;
            if (_waitingBytes <= _maxWaitingBytes)
            {
                _waiting.AddRange(events);
            }

            _sending ??= Machine.Current.Pool.Run(SendAsync);
        }
    }

    /// <inheritdoc/>
    public void Publish(LoggedMessage message) => _messages.Add(message);

    /// <inheritdoc/>
    public void Keep(LoggedMessage message) => _kept.Add(message);

    /// <inheritdoc/>
    public IReadOnlyList<LoggedMessage> TakeKept(GroupId group) => _kept.Take(group);

    /// <inheritdoc/>
    public bool IsPublishing(GroupId group) => _messages.IsPublishing(group);

    /// <inheritdoc/>
    public bool IsPublishing(GroupId group, Data.Version resultVersion) => _messages.IsPublishing(group, resultVersion);

    /// <inheritdoc/>
    public void WhenPublished(GroupId group, Action action) => _messages.WhenPublished(group, action);

    /// <summary>Completes when no event or message waits. Call it once the replicas have stopped, or it may never complete.</summary>
    public Task SentAsync()
    {
        lock (_lock)
        {
            return Task.WhenAll(_sending ?? Task.CompletedTask, _messages.SentAsync());
        }
    }

    private async Task CountAsync(ReadOnlyMemory<byte> channel, Action<int> report) =>
        report(await Machine.Current.Pool.Run(() => PubSubCommand.CountReachedAsync(_subscribers, _served?.Broadcast, channel)));

    private async Task SendAsync()
    {
        while (TakeWaiting() is { } messages)
        {
            foreach (var lists in messages.Chunk(BytesAtOnce / KeyspaceNotifications.ListBytes))
            {
                _ = await _served!.Broadcast!.PublishInOrderAsync(lists);
            }
        }
    }

    // Takes the waiting events, encoded as messages that each hold a list of events. Null if nothing waits, which ends the sending task.
    private IEnumerable<ChannelMessage>? TakeWaiting()
    {
        lock (_lock)
        {
            if (_waitingBytes == 0)
            {
                _sending = null;
                return null;
            }

            var messages = KeyspaceNotifications.Encode(_waiting, Notified);
            var hasDropped = _waitingBytes > _maxWaitingBytes;
            _waiting = [];
            _waitingBytes = 0;
            return hasDropped ? messages.Append(KeyspaceNotifications.Missed) : messages;
        }
    }
}
