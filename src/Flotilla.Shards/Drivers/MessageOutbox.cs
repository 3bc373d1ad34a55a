using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Hands the pub/sub messages of applied scripts and transactions to the node, in the order of the log.
/// <list type="number">
/// <item>The replica that has proposed an entry publishes its messages, also if it has lost its leadership since.</item>
/// <item>That replica may be slow, or may fail. So the other replicas keep the messages until they are published, and a new leader repeats
/// them before its own. The subscribers' nodes drop what they already have.</item>
/// <item>Each message names the one before it, so the subscribers' nodes notice a gap. A new leader that has nothing to repeat sends the
/// position of the last message, for the same purpose.</item>
/// </list>
/// </summary>
internal sealed class MessageOutbox(ReplicaContext context) : ReplicaPart(context)
{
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

        var isOwnEntry = entry.Term == Context.LastProposed.Term || (Leads && entry.Term == Raft.Term);

        // A replica that replays a long log after a restart must neither send nor keep all its messages again.
        var writtenAtMs = Ownership.Time.ToWall(Machine.LogTimeMs);
        var isRecent = clock.WallMs - writtenAtMs <= LoggedMessage.RepeatMs;
        var publishes = isOwnEntry || (Leads && isRecent);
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
            else if (isRecent)
            {
                channels.Keep(message);
            }
        }

        messages.Clear();
    }

    private void Repeat(IChannels channels)
    {
        var kept = channels.TakeKept(Context.Group);
        if (kept.Count == 0 && _last != default)
        {
            channels.Publish(new LoggedMessage(Context.Group, _last, default, default, default) { IsRepeated = true, IsDropped = true });
        }

        foreach (var message in kept)
        {
            channels.Publish(message);
        }
    }
}
