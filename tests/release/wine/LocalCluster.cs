// A test as a user of the package Flotilla.Local writes it. wine.sh builds it, and runs it with .NET for Windows.
using Flotilla.Client;
using Flotilla.Local;

await using var cluster = await FlotillaCluster.StartAsync(nodes: 3, ["--shards", "1"]);
var db = cluster.Database;
var visits = 0;
await VisitAsync("at the start");

var leader = await cluster.LeaderOfAsync("visits");
await cluster.KillAsync(leader);
await VisitAsync("without the leader");
await cluster.RestartAsync(leader);

leader = await cluster.LeaderOfAsync("visits");
cluster.Suspend(leader);
cluster.Suspend(leader);
var successor = await cluster.LeaderOfAsync("visits");
if (successor == leader)
{
    throw new InvalidOperationException("The suspended leader still answers.");
}

cluster.Resume(leader);
await cluster.KillAsync(successor);
await VisitAsync("with the resumed node in the majority");

await cluster.RestartAsync(cluster.Nodes);
await VisitAsync("after all nodes were killed");

async Task VisitAsync(string when)
{
    await cluster.LeaderOfAsync("visits");
    var counted = await db.IncrementAsync("visits");
    if (counted != ++visits)
    {
        throw new InvalidOperationException($"{counted} visits instead of {visits} {when}.");
    }
}
