using Flotilla.Node.Network;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Parts;

public sealed class PeerLinkTests
{
    [Fact]
    public void Reasons_that_come_in_turn_are_news_once_for_each_outage()
    {
        var link = new PeerLink(new NodeId("n3"), isRouter: false);
        string[] reasons = ["no answer", "no route", "no answer", "no route", "no answer"];

        Assert.Equal([true, true, false, false, false], reasons.Select(link.Complain));
        Assert.Equal("no answer", link.LastComplaint);

        link.ForgetComplaints();
        Assert.Null(link.LastComplaint);
        Assert.True(link.Complain("no route"));
    }
}
