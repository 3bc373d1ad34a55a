using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Server.Requests;

/// <summary>
/// Reads the time by which records expire (docs/internals/time.md). The clock of this process plays no part, so a node or router with a
/// wrong clock reports the same time as the others.
/// </summary>
/// <param name="gateway">A gateway that checks no permissions. The time is no secret, and no record leaves this class.</param>
internal sealed class ShardTimeReader(IGateway gateway)
{
    // Every page of a scan has the shard's time. No application is expected to use this prefix, so the scan waits for no transaction.
    private static readonly ScanRequest EmptyScan = new(From: default, "\0flotilla:time"u8.ToArray(), Limit: 1, MaxBytes: 1);

    /// <summary>Returns the <see cref="ScanAnswer.TimeMs"/> of the first shard that answers, or else the last failure.</summary>
    public async Task<ScanAnswer> ReadAsync(CallOptions call)
    {
        var page = new ScanAnswer(ResultCode.NoQuorum, [], null, default, default, null, "this process knows no shard that has a leader");
        foreach (var shard in gateway.Status.Shards.Where(static shard => shard is { Ranges.Count: > 0, Leader.IsNone: false }))
        {
            var oneSlot = SlotSet.Of([new Slot((ushort)shard.Ranges[0].First)]);
            page = await gateway.ScanAsync(EmptyScan, call with { Slots = oneSlot, FailsFast = true });
            if (page.Code == ResultCode.Ok)
            {
                // In the modes quorum and async a shard has no time of its own, and records expire by the clocks of the nodes.
                var timeMs = page.TimeMs > 0 ? page.TimeMs : gateway.Clock.GetUtcNow().ToUnixTimeMilliseconds();
                return page with { Records = [], Next = null, TimeMs = timeMs };
            }
        }

        return page;
    }
}
