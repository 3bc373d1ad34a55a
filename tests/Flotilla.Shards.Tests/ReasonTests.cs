using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Tests;

/// <summary>Sessions store reasons, and earlier releases read them. So their encoding never changes.</summary>
public sealed class ReasonTests
{
    private static readonly (Reason Reason, string Encoded)[] All =
    [
        (new Reason.Moved(new(2), new(3), new(4)), "NotOwner 2.0.3.4 "),
        (new Reason.Moving(new(2), new(3), new(4)), "SlotMoving 2.0.3.4 "),
        (new Reason.Conflict(7), "VersionMismatch 4294967295.4294967295.7.18446744073709551615 "),
        (new Reason.Busy(BusyCause.Scripts), "Overloaded 0.0.0.1 "),
        (new Reason.TooManyRecords(9), "Overloaded 0.0.9.0 "),
        (new Reason.FullMemory("n1"), "Overloaded 0.0.0.0 6E31"),
        (new Reason.OverQuota("a"), "Overloaded 4294967295.4294967295.0.18446744073709551615 61"),
        (new Reason.OverQuota("a", NeedsSpace: true), "Overloaded 4294967295.4294967295.1.18446744073709551615 61"),
        (new Reason.FullDisks("n1"), "NoSpace 0.0.0.0 6E31"),
        (new Reason.NoSpaceHere(), "Overloaded 0.0.0.0 "),
        (new Reason.NoSpaceHere(NeedsSpace: true), "Overloaded 1.0.0.0 "),
        (new Reason.SilentMember(new("n1")), "ReplicaUnavailable 0.0.0.0 6E31"),
        (new Reason.ReplicasDiffer(), "ReplicaUnavailable 0.0.0.0 "),
        (new Reason.Unclear(new(new(1, 2, 3, 4), 5)), "Indeterminate 1.2.3.4 0500000000000000"),
        (new Reason.KeyEnded(6), "KeyExpired 0.0.6.0 "),
        (new Reason.StretchEnded(new(1, 2, 0, 0)), "KeyExpired 1.2.0.0 "),
        (new Reason.OtherPath(new(1, 2, 0, 0)), "InOtherMode 1.2.0.0 "),
        (new Reason.NotRun(NotRunCause.Script), "Ok 4294967295.4294967295.2.18446744073709551615 "),
    ];

    [Fact]
    public void Every_reason_keeps_its_encoding_and_is_read_back()
    {
        Assert.Empty(typeof(Reason).GetNestedTypes().Except(All.Select(static one => one.Reason.GetType())));
        foreach (var (reason, encoded) in All)
        {
            Assert.Equal(encoded, Harness.Words.Printed(CommandResult.Of(reason)));
            Assert.Equal(reason, CommandResult.Of(reason).ReasonOfBatch);
        }
    }

    [Fact]
    public void A_success_without_a_value_has_a_reason_only_for_a_Redis_batch()
    {
        var result = CommandResult.Of(ResultCode.Ok);
        Assert.Null(result.Reason);
        Assert.Equal(new Reason.NotRun(NotRunCause.Unknown), result.ReasonOfBatch);
    }
}
