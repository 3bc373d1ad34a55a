using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A data directory serves one register epoch of a shard at a time, and never an earlier one again. After it has answered a merge
/// read of an epoch, it serves this epoch no more (hazards 48 and 52). Both hold after restarts too, whatever was lost there.
/// </summary>
public sealed class SealedIsSilent : Invariant
{
    private readonly Dictionary<(GroupId Group, Incarnation Directory), (RegisterEpoch Served, RegisterEpoch Reported)> _places = [];

    /// <inheritdoc/>
    public override void Sending(HostedReplica hosted, RegisterSend send)
    {
        var key = (hosted.Genesis.Group, hosted.Node.Incarnation);
        var place = _places.GetValueOrDefault(key);
        var epoch = send.Message.Epoch;
        if (send.Message is MergeReply)
        {
            _places[key] = place with { Reported = RegisterEpoch.Max(place.Reported, epoch) };
        }
        else if (send.Message is not MergeQuery)
        {
            if (epoch <= place.Reported)
            {
                throw Broken(
                    $"{hosted.Name} sends {send.Message.GetType().Name} of {epoch}, "
                    + $"and has told a merge of {place.Reported} all that it has");
            }

            if (epoch < place.Served)
            {
                throw Broken($"{hosted.Name} sends {send.Message.GetType().Name} of {epoch} after it has served {place.Served}");
            }

            _places[key] = place with { Served = epoch };
        }
    }
}
