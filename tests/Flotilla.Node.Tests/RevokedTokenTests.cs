using System.Net;
using Flotilla.Machines.Connections;
using Flotilla.Node.Access;
using Flotilla.Topology;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests;

/// <summary>The bounds of docs/operate/security.md, at nodes with and without a replica, and at a router.</summary>
[Trait("Hazard", "66")]
public sealed class RevokedTokenTests
{
    [SimulatedTheory, Slow, InlineData(0, false), InlineData(1, false), InlineData(3, false), InlineData(0, true)]
    public async Task A_revoked_token_ends_at_once_where_it_was_revoked_and_soon_everywhere(int behindLeader, bool losesPower)
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        var (process, router) = await cluster.StartRouterAsync();
        var queried = cluster[(cluster.LeaderOf(new ShardId(1)) + behindLeader) % 4];
        var (users, timeout) = (new UserChanges(queried.Access), TimeSpan.FromSeconds(3));
        await users.SetAsync("ann", [], timeout);
        var token = (await users.AddTokenAsync("ann", life: null, timeout)).Token!;
        IAccess[] others =
            [WholeNode.In(process, router.Access), .. cluster.Running.Where(i => cluster[i] != queried).Select(i => cluster[i].Access)];
        await Claim.WithinAsync(1, () => others.All(Accepts), "the token begins everywhere");

        await users.RevokeAsync("ann", exceptNewest: false, timeout);
        Assert.False(Accepts(queried.Access));
        if (losesPower)
        {
            await queried.KillAsync(losesPower);
            await Claim.WithinAsync(2, () => !others.Any(Accepts) || cluster.HasLeaders(), "another leader is elected");
        }

        await Claim.WithinAsync(1, () => !others.Any(Accepts), "the token ends everywhere");

        bool Accepts(IAccess access)
        {
            using var audit = new AuditLog(path: null, NullLogger.Instance);
            var authorizer = new Authorizer(new AuthOptions(AuthMode.On), access, audit);
            return authorizer.Identify(last: null, new ConnectionSecurity(), token.AsMemory(), IPAddress.Loopback).User is not null;
        }
    }
}
