using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Hands the pub/sub messages of applied scripts and transactions to the node, in the order of the log.
/// <list type="number">
/// <item>The replica that has proposed an entry publishes its messages, also if it has lost its leadership since.</item>
/// <item>That replica may be slow, or may fail. So the other replicas keep the latest messages, and a new leader repeats them before its
/// own. The subscribers' nodes drop what they already have. Recent messages that a replica applies when it already leads are repeated
/// at once, so their size does not matter.</item>
/// <item>Each message names the one before it, so the subscribers' nodes notice a gap. A new leader that has nothing to repeat sends the
/// position of the last message, for the same purpose.</item>
/// </list>
/// </summary>
internal sealed class MessageOutbox(ReplicaContext context) : ReplicaPart(context)
{
    /// <summary>How long a follower keeps a message. It covers an election after the leader has fallen silent.</summary>
    private const double KeepMs = 5000;

    private const int MaxKeptBytes = 256 << 10;

    private readonly Queue<LoggedMessage> _kept = new();
    private long _keptBytes;
    private MessagePosition _last;
    private bool _hasPublishedLastEntry; // This replica was responsible for the messages of the last entry, if that had any.

    /// <summary>Takes the messages of the entry that was just applied, and leaves the list empty.</summary>
    public void NoteApplied(
        in Entry entry, List<(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload, Data.Version ResultVersion)> messages,
        ClockReading clock)
    {
        if (Options.Channels is not { } channels)
        {
            return;
        }

        ForgetOldMessages();
        var isOwnEntry = entry.Term == Context.LastProposed.Term || (Leads && entry.Term == Raft.Term);

        // A leader that replays a long log after a restart must not send all its messages again.
        var writtenAtMs = Ownership.Time.ToWall(Machine.LogTimeMs);
        var publishes = isOwnEntry || (Leads && clock.WallMs - writtenAtMs <= KeepMs);
        if (publishes && !_hasPublishedLastEntry)
        {
            Repeat(channels);
        }

        _hasPublishedLastEntry = publishes;
        for (var number = 0; number < messages.Count; number++)
        {
            // The bytes are copied, because slices would keep the whole entry in memory.
            var (channel, payload, resultVersion) = messages[number];
            var position = new MessagePosition(entry.Term, entry.Index, number, writtenAtMs, Now);
            var message = new LoggedMessage(Context.Group, position, _last, channel.ToArray(), payload.ToArray())
            {
                ResultVersion = resultVersion,
                IsRepeated = !isOwnEntry,
            };
            _last = position;
            if (publishes)
            {
                channels.Publish(message);
            }
            else
            {
                _kept.Enqueue(message);
                _keptBytes += message.Bytes;
                ForgetOldMessages();
            }
        }

        messages.Clear();
    }

    private void Repeat(IChannels channels)
    {
        if (_kept.Count == 0 && _last != default)
        {
            channels.Publish(new LoggedMessage(Context.Group, _last, default, default, default) { IsRepeated = true, IsDropped = true });
        }

        while (_kept.TryDequeue(out var message))
        {
            channels.Publish(message);
        }

        _keptBytes = 0;
    }

    private void ForgetOldMessages()
    {
        while (_kept.TryPeek(out var oldest) && (_keptBytes > MaxKeptBytes || Now.MsSince(oldest.Position.AppliedAt) > KeepMs))
        {
            _keptBytes -= _kept.Dequeue().Bytes;
        }
    }
}
