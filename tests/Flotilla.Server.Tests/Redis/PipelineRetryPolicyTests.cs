using Flotilla.Server.Redis.Pipeline;
using Flotilla.Shards.Requests;
using static Flotilla.Server.Redis.Pipeline.PipelineRetryPolicy;

namespace Flotilla.Server.Tests.Redis;

/// <summary>The table from the refusal of a request to the next step.</summary>
public sealed class PipelineRetryPolicyTests
{
    private static readonly Dictionary<string, Reason> Reasons = new(StringComparer.Ordinal)
    {
        ["not run"] = new Reason.NotRun(NotRunCause.Unknown),
        ["too many records"] = new Reason.TooManyRecords(1),
        ["over quota"] = new Reason.OverQuota("quota"),
        ["busy"] = new Reason.Busy(BusyCause.Scripts),
        ["no space"] = new Reason.NoSpaceHere(),
    };

    [Fact]
    public void A_write_that_may_have_been_executed_is_never_sent_again()
    {
        foreach (var code in Enum.GetValues<ResultCode>().Where(static code => code.MayHaveWritten()))
        {
            Assert.All(AllWrites(), write => Assert.Equal(NextStep.Report, After(RefusalOf(code), in write)));
        }
    }

    [Theory, InlineData(ResultCode.NoQuorum), InlineData(ResultCode.NotLeader), InlineData(ResultCode.SlotMoving)]
    public void A_write_for_which_the_gateway_found_no_leader_fails_unless_another_shard_may_be_the_cause(ResultCode code) => Assert.All(
        AllWrites(),
        write => Assert.Equal(write.SentAs == SentAs.Stretch ? NextStep.SendInTurn : NextStep.Report, After(RefusalOf(code), in write)));

    [Theory]
    [InlineData(nameof(SentAs.SharedSubBatch), "too many records", nameof(NextStep.HalveSubBatch))]
    [InlineData(nameof(SentAs.SharedSubBatch), "over quota", nameof(NextStep.SendAlone))]
    [InlineData(nameof(SentAs.SharedSubBatch), "busy", nameof(NextStep.Report))]
    [InlineData(nameof(SentAs.SharedSubBatch), "no space", nameof(NextStep.Report))]
    [InlineData(nameof(SentAs.SharedSubBatch), "not run", nameof(NextStep.SendAgain))]
    [InlineData(nameof(SentAs.OwnSubBatch), "too many records", nameof(NextStep.Report))]
    [InlineData(nameof(SentAs.OwnSubBatch), "over quota", nameof(NextStep.Report))]
    [InlineData(nameof(SentAs.Stretch), "not run", nameof(NextStep.HalveSubBatch))]
    [InlineData(nameof(SentAs.Stretch), "over quota", nameof(NextStep.SendInTurn))]
    [InlineData(nameof(SentAs.Transaction), "not run", nameof(NextStep.SendWithLargestReply))]
    [InlineData(nameof(SentAs.Transaction), "too many records", nameof(NextStep.Report))]
    [InlineData(nameof(SentAs.Pop), "not run", nameof(NextStep.SendWithLargestReply))]
    [InlineData(nameof(SentAs.WithLargestReply), "not run", nameof(NextStep.SendAgain))]
    public void The_reason_of_a_refusal_decides_the_next_step_of_a_write(string sentAs, string reason, string step)
    {
        var write = new RefusedRequest(Enum.Parse<SentAs>(sentAs)) { IsWrite = true };
        Assert.Equal(step, After(RefusalOf(CommandResult.Of(Reasons[reason])), in write).ToString());
    }

    [Fact]
    public void A_size_limit_splits_a_read_only_in_a_leaderless_mode_and_never_a_write()
    {
        var read = new RefusedRequest(SentAs.Spanning) { HasPlainForm = true };
        Assert.Equal(NextStep.SendPlain, After(RefusalKind.Invalid, in read));
        Assert.Equal(NextStep.SendAsTransaction, After(RefusalKind.Invalid, new RefusedRequest(SentAs.Plain)));
        Assert.Equal(NextStep.SplitByKey, After(RefusalKind.Invalid, new RefusedRequest(SentAs.Plain) { IsLeaderless = true }));
        Assert.Equal(NextStep.Report, After(RefusalKind.Invalid, read with { IsWrite = true }));
    }

    // Each kind of request that can hold a write, with every property that could allow a retry.
    private static IEnumerable<RefusedRequest> AllWrites() =>
        Enum.GetValues<SentAs>().Select(static sentAs => new RefusedRequest(sentAs)
        {
            IsWrite = true,
            IsFirstInRound = true,
            HasPlainForm = true,
            NeedsLessThanSubBatch = true,
            MayFitWithoutGrowing = true,
            CanListInScripts = true,
        });
}
