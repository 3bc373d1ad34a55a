namespace Flotilla.Raft.Tests.Membership;

/// <summary>A replica that has returned may have a configuration of its earlier membership, in which it votes.</summary>
[Trait("Hazard", "94")]
public sealed class TombstoneTests
{
    private static readonly NodeId Self = new("a");
    private static readonly NodeId Other = new("b");
    private static readonly Instant Later = new(10_000_000);

    [Theory, InlineData(0, true), InlineData(7, false)]
    public void It_grants_no_vote_before_its_log_has_its_removal(ulong removedAt, bool grants)
    {
        var raft = Returned([Self, Other], removedAt);
        raft.Receive(Other, new Incarnation(2), new RequestVote(new Term(4), PreVote: false, default, default, Transfer: false), Later);
        var replies = raft.TakeEffects().OfType<Effect.Send>().Select(static send => send.Message).OfType<RequestVoteReply>();
        Assert.Equal(grants, replies.Any(static reply => reply.Granted));
    }

    [Theory, InlineData(0, true), InlineData(7, false)]
    public void It_does_not_elect_itself_before_that(ulong removedAt, bool campaigns)
    {
        var raft = Returned([Self], removedAt);
        raft.Tick(Later);
        Assert.Equal(campaigns, raft.Term > new Term(3));
    }

    private static Raft Returned(NodeId[] voters, ulong removedAt)
    {
        var recovered = RaftRecovery.Empty with
        {
            Identity = new IdentityState(Admitted: true, []),
            Tombstone = new Tombstone(new Term(3), default, new LogIndex(removedAt), Registers: 0),
        };
        return new Raft(Self, new Incarnation(1), voters, new RaftOptions { ListenMs = 0 }, recovered, 1, default);
    }
}
