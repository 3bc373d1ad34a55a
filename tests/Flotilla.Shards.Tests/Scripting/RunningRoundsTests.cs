using Flotilla.Raft;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>Which rounds of scripts may begin.</summary>
public sealed class RunningRoundsTests
{
    [Fact]
    public void Rounds_begin_beside_one_that_overstays_the_turn_for_memory_but_do_not_keep_that_turn()
    {
        var claim = new MemoryClaim(new ShortMemory());
        var rounds = new RunningRounds(claim);
        _ = claim.BeginFlush(cache: null, hasCommands: true, awaitsCheckpoint: false, default);
        var slow = NewRound();
        rounds.Add(slow);

        _ = claim.BeginFlush(cache: null, hasCommands: true, awaitsCheckpoint: false, default(Instant).PlusMs(3000));
        Assert.True(claim.IsOverdue);
        Assert.True(rounds.HasCapacity);

        rounds.Add(NewRound());
        _ = rounds.Remove(slow);
        Assert.False(rounds.HasCapacity);
    }

    private static ScriptRound NewRound() => new(new TwoReplicas().Warm, new ReplicaOptions(), static nowMs => nowMs * 1000);

    private sealed class ShortMemory : IWorkingMemory
    {
        public bool IsOverdrawn => true;

        public MemoryGrant Hold(object holder, long bytes) => MemoryGrant.Turn;

        public void Release(object holder)
        {
        }
    }
}
