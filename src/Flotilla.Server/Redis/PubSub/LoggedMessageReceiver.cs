using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// Passes the messages of scripts and transactions to this node's subscribers once, and in the order of each shard's log, whichever leaders
/// send them. Thread-safe.
/// <list type="number">
/// <item>A message passes only if it is later in the log than the last one of its shard. So none is repeated, and none arrives late.</item>
/// <item>If the message before it has not passed, the subscribers that may have missed that one are disconnected first.</item>
/// <item>Until a shard's first message has passed, messages that were written before this process started count as passed. A restarted
/// replica finds such messages in its log, and can't know that they were delivered long ago.</item>
/// </list>
/// </summary>
internal sealed class LoggedMessageReceiver
{
    private readonly long _startedAtMs = Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();
    private readonly Lock _lock = new();
    private readonly Dictionary<GroupId, MessagePosition> _lastByGroup = [];

    /// <summary>The messages that this node's followers keep until they have been released here. Null until the node serves.</summary>
    public KeptMessages? Kept { get; set; }

    /// <summary>Does what <see cref="ISubscribers.Take"/> does, for a message of <see cref="LoggedMessageCodec"/>.</summary>
    public int Take(ChannelMessage encoded, Task<string?> release, ISubscribers subscribers)
    {
        if (LoggedMessageCodec.Decode(encoded) is not { } message)
        {
            return 0;
        }

        lock (_lock)
        {
            var isFirstOfShard = !message.IsRepeated && !_lastByGroup.ContainsKey(message.Group);
            if (!isFirstOfShard && HasPassed(message.Group, message.Position))
            {
                return 0;
            }

            if (message.IsDropped || !HasPassed(message.Group, message.Previous))
            {
                var missed = message.IsDropped ? message.Position : message.Previous;
                var age = TimeSpan.FromMilliseconds(NodeClock.Now.MsSince(missed.AppliedAt));
                subscribers.Miss("a message of a script or transaction did not arrive", age);
            }

            _lastByGroup[message.Group] = message.Position;
            _ = NoteReleaseAsync(message.Group, message.Position, release);
            return message.IsDropped ? 0 : subscribers.Take(new ChannelMessage(message.Channel, message.Payload), release);
        }
    }

    private async Task NoteReleaseAsync(GroupId group, MessagePosition position, Task<string?> release)
    {
        if (await release is null)
        {
            Kept?.NoteReleased(group, position);
        }
    }

    private bool HasPassed(GroupId group, MessagePosition position) =>
        _lastByGroup.TryGetValue(group, out var last) ? !position.IsAfter(last) : position.WrittenAtMs <= _startedAtMs;
}
