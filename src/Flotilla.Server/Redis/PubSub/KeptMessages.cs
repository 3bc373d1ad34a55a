using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// The messages of scripts and transactions that this node's followers have applied, but that their leaders may not have published yet. A
/// follower that becomes the leader repeats them. A message is forgotten when its leader has released it to all nodes, so there are few
/// unless a leader stalls. Thread-safe.
/// </summary>
internal sealed class KeptMessages
{
    private readonly Lock _lock = new();
    private readonly Dictionary<GroupId, Queue<LoggedMessage>> _byGroup = []; // No queue is empty.
    private readonly Dictionary<GroupId, MessagePosition> _lastReleased = [];
    private long _bytes;

    /// <inheritdoc cref="IChannels.Keep"/>
    public void Add(LoggedMessage message)
    {
        lock (_lock)
        {
            // A follower often applies an entry only after the leader has released its messages.
            if (!message.Position.IsAfter(_lastReleased.GetValueOrDefault(message.Group)))
            {
                return;
            }

            if (!_byGroup.TryGetValue(message.Group, out var queue))
            {
                queue = new Queue<LoggedMessage>();
                _byGroup.Add(message.Group, queue);
            }

            queue.Enqueue(message);
            _bytes += message.Bytes;
            while (_bytes > LoggedMessageSender.LargestWriteBytes)
            {
                var oldest = _byGroup.Values.Select(static kept => kept.Peek()).MinBy(static first => first.Position.WrittenAtMs)!;
                ForgetUpTo(oldest.Group, oldest.Position);
            }
        }
    }

    /// <summary>Notes that all responsive nodes have a message, and so also the earlier ones of its shard.</summary>
    public void NoteReleased(GroupId group, MessagePosition position)
    {
        lock (_lock)
        {
            _lastReleased[group] = position;
            ForgetUpTo(group, position);
        }
    }

    /// <summary>Removes the messages of a shard, and returns those that are recent enough to be repeated.</summary>
    public List<LoggedMessage> Take(GroupId group)
    {
        lock (_lock)
        {
            if (!_byGroup.Remove(group, out var queue))
            {
                return [];
            }

            _bytes -= queue.Sum(static message => (long)message.Bytes);
            return [.. queue.SkipWhile(static message => NodeClock.Now.MsSince(message.Position.AppliedAt) > LoggedMessage.RepeatMs)];
        }
    }

    private void ForgetUpTo(GroupId group, MessagePosition last)
    {
        while (_byGroup.TryGetValue(group, out var queue) && !queue.Peek().Position.IsAfter(last))
        {
            _bytes -= queue.Dequeue().Bytes;
            if (queue.Count == 0)
            {
                _ = _byGroup.Remove(group);
            }
        }
    }
}
