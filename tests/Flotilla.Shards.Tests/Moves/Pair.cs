using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>Runs two shards without faults.</summary>
internal static class Pair
{
    /// <summary>Runs both, with a clock of their own, until neither sends anything more.</summary>
    public static void Run(Shard a, Shard b, long allowance = 1 << 20, Action? each = null, double msPerStep = 1)
    {
        var now = new Instant(1_000_000);
        for (var idle = 0; idle < 20; now = now.PlusMs(msPerStep))
        {
            idle++;
            foreach (var (shard, other) in ((Shard, Shard)[])[(a, b), (b, a)])
            {
                var output = new MoveOutput();
                shard.Driver!.Step(shard.Machine, now, allowance, output);
                output.Messages.ForEach(m => other.Driver!.Receive(m.Message));
                output.Steps.ForEach(s => shard.Propose(ShardLogCodec.Encode(1000, s)));
                while (shard.Waiting > 0)
                {
                    shard.Commit();
                    each?.Invoke();
                    idle = 0;
                }

                idle = output.Messages.Count > 0 ? 0 : idle;
            }
        }
    }
}
