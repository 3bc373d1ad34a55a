using Flotilla.Primitives;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Reading;

/// <summary>
/// Validates and parses the blocks of one shard's image (its serialized state) in their order, as they arrive from a file or from a node.
/// The first blocks, the "head", hold the shard's slots, users and idempotency keys. The records follow.
/// </summary>
/// <param name="record">Receives each record of the image; may be null.</param>
/// <param name="key">Receives each idempotency key of the image; may be null.</param>
/// <param name="nowMs">The time from which the remaining lifetimes of the idempotency keys count.</param>
internal sealed class ShardBlocks(ImageRecordHandler? record, Action<RestoredKey>? key = null, long nowMs = 0)
{
    private readonly ImageReader _image = ImageReader.Passing(record, key, nowMs);

    /// <summary>The number of blocks that have been read.</summary>
    public long Blocks { get; private set; }

    /// <summary>Number of records that the first block announces.</summary>
    public long Records => _image.RecordsAnnounced;

    /// <summary>The slots that the shard owned. Known once the image is complete.</summary>
    public SlotEpochs Owned => _image.OwnedEpochs;

    /// <summary>The owned slots that were frozen. Like <see cref="Owned"/>, known once the image is complete.</summary>
    public SlotSet Frozen => _image.FrozenSlots;

    /// <summary>The users in the shard's log. Known once the image is complete.</summary>
    public AccessPages Users => _image.Access;

    /// <summary>Whether all blocks so far come before the records.</summary>
    public bool IsInHead => _image.IsInHead;

    /// <summary>Ends the image after its head. Format 4 stores the records in a separate section, so no record blocks follow.</summary>
    public void EndHead(long offset)
    {
        try
        {
            _image.EndOwnership();
        }
        catch (MalformedImageException e)
        {
            throw new BackupDamagedException($"the slots of the shard are malformed: {e.What}", offset);
        }
    }

    /// <summary>Validates and parses the next frame. Returns true if the frame ends the shard's image.</summary>
    /// <exception cref="BackupDamagedException">The frame is not valid at this place.</exception>
    public bool Take(in BackupFrame frame)
    {
        if (frame.Kind == BackupFrameKind.ShardEnd)
        {
            frame.Require(
                _image.IsComplete && BackupShardEnd.Decode(frame) == new BackupShardEnd(Blocks, Records),
                "the shard is not complete, or its totals do not match its content");
            return true;
        }

        frame.Require(frame.Kind == BackupFrameKind.Block && !_image.IsComplete, "it is not what should follow in a shard");
        try
        {
            _image.Read(frame.Content);
        }
        catch (MalformedImageException e)
        {
            throw new BackupDamagedException($"block {Blocks} of the shard is malformed: {e.What}", frame.Offset);
        }
        catch (MalformedPayloadException)
        {
            throw new BackupDamagedException($"block {Blocks} of the shard has a malformed collection", frame.Offset);
        }

        Blocks++;
        return false;
    }
}
