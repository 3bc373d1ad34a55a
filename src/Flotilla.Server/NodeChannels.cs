using Flotilla.Node;
using Flotilla.Redis.Notifications;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server;

/// <summary>Connects the replicas of a node, with or without a Redis port, to the subscribers at all nodes. Thread-safe.</summary>
internal sealed class NodeChannels : IChannels
{
    /// <summary>About so many bytes of notifications are published together.</summary>
    private const int BytesAtOnce = 1 << 20;

    /// <summary>So many waiting events wait for no slow node any more, or they would fill the memory.</summary>
    private const int MaxWaiting = 500_000;

    private readonly Lock _gate = new();
    private List<KeyEvent> _waiting = [];
    private bool _isSending;
    private volatile Served? _served;
    private volatile Subscribers? _subscribers;

    /// <inheritdoc/>
    public KeyEventKinds Notified => _served?.Users?.KeyspaceEvents ?? KeyEventKinds.None;

    /// <summary>The node serves from now on. Returns what it serves.</summary>
    /// <param name="served">Its way to the other nodes.</param>
    /// <param name="redis">Its own listener; null if it has none.</param>
    public Served Serve(Served served, RedisServer? redis)
    {
        _subscribers = redis?.Subscribers;
        return _served = served;
    }

    /// <inheritdoc/>
    public Func<int?> AskForCount(ReadOnlyMemory<byte> channel)
    {
        var asked = Machine.Current.Pool.Run(() => PubSubCommand.CountReachedAsync(_subscribers, _served?.Broadcast, channel));
        return () => asked.IsCompletedSuccessfully ? asked.Result : asked.IsCompleted ? 0 : null;
    }

    /// <inheritdoc/>
    public void Notify(IReadOnlyList<KeyEvent> events)
    {
        lock (_gate)
        {
            _waiting.AddRange(events);
            if (!_isSending)
            {
                _isSending = true;
                _ = Machine.Current.Pool.Run(SendAsync);
            }
        }
    }

    private async Task SendAsync()
    {
        var all = _served!.Broadcast!;
        while (TakeWaiting() is { Count: > 0 } events)
        {
            foreach (var lists in KeyspaceNotifications.Encode(events, Notified).Chunk(BytesAtOnce / KeyspaceNotifications.ListBytes))
            {
                _ = events.Count > MaxWaiting ? all.Publish(lists) : await all.PublishInOrderAsync(lists);
            }
        }
    }

    private List<KeyEvent> TakeWaiting()
    {
        lock (_gate)
        {
            var taken = _waiting;
            _waiting = [];
            _isSending = taken.Count > 0;
            return taken;
        }
    }
}
