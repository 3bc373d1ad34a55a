using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting;

/// <summary>
/// Everything that a replica wants done after a <em>flush</em>, in which it has processed a batch of inputs: replies, messages, and reads
/// and writes of the disk. The replica does no I/O itself. The node carries these out, and reports the results back.
/// </summary>
public sealed class ReplicaOutput
{
    /// <summary>Effects from Raft, in order. Commits and reads are already handled.</summary>
    public List<Effect> Effects { get; } = [];

    /// <summary>Answers to commands and gets. The receiver owns the values.</summary>
    public List<(RequestId Id, CommandResult Result)> Replies { get; } = [];

    /// <summary>Records to read from the disk, in any order. Report each with <c>Replica.RecordsFetched</c>.</summary>
    public List<RecordRead> Reads { get; } = [];

    /// <summary>Requests for <see cref="IChannels.Count"/>. Report each result with <c>Replica.SubscribersCounted</c>.</summary>
    public List<SubscriberCount> Counts { get; } = [];

    /// <summary>Answers to scans.</summary>
    public List<(RequestId Id, ScanPage Page)> Pages { get; } = [];

    /// <summary>
    /// Messages to the leaders of other shards' groups, in this order. They may get lost. Chunks become entry payloads,
    /// so they must never change.
    /// </summary>
    public List<(ShardId Shard, GroupId Group, MoveMessage Message)> Moves { get; } = [];

    /// <summary>
    /// A snapshot stream that begins, or null. Open its disk view, and report its first chunk to <c>Raft.StreamSender</c>.
    /// </summary>
    public ImageStream? Stream { get; internal set; }

    /// <summary>The store that a received stream has replaced, or null. Abandon it.</summary>
    public CachedStore? ReplacedStore { get; internal set; }

    /// <summary>A checkpoint to write; null if none is due. Report <c>Replica.Saves.CheckpointTaken</c> afterwards.</summary>
    public StateCheckpoint? Checkpoint { get; internal set; }

    /// <summary>
    /// Records of mode quorum or async for the disk; null for none. Append them as one unit, after the <see cref="Effects"/> of this
    /// and all earlier outputs, and sync. Then report <c>Replica.Registers.RegistersPersisted</c>.
    /// </summary>
    public RegisterEffect.Persist? RegisterPersist { get; internal set; }

    /// <summary>Messages to the other voters in mode quorum or async, in any order.</summary>
    public List<RegisterSend> RegisterSends { get; } = [];

    /// <summary>Answers a request with a result; a scan gets an empty page with the result's code.</summary>
    internal void Answer(RegisterCall call, CommandResult result)
    {
        if (call.Scan is null)
        {
            Replies.Add((call.Id, result));
        }
        else
        {
            Pages.Add((call.Id, new ScanPage(result.Code, [], More: false)));
        }
    }

    /// <summary>Answers a command or a get with only a code.</summary>
    internal void Refuse(RequestId id, ResultCode code) => Replies.Add((id, CommandResult.Of(code)));

    internal void Clear()
    {
        Stream = null;
        ReplacedStore = null;
        Checkpoint = null;
        RegisterPersist = null;
        RegisterSends.Clear();
        Effects.Clear();
        Replies.Clear();
        Reads.Clear();
        Counts.Clear();
        Pages.Clear();
        Moves.Clear();
    }
}
