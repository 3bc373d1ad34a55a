using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Http;

public sealed class SizesTests
{
    [SimulatedFact]
    public async Task A_user_who_takes_all_places_does_not_keep_an_operator_out()
    {
        var (access, reads) = (new FakeAccess(), new HeldReads());
        var (ann, ops) = (await access.AddAsync("ann", "read a/"), await access.AddAsync("ops", "operate"));
        await using var door = await HttpFixture.StartAsync(authorizer: access.Authorizer(AuthMode.On), bulkReads: reads);
        var held = Task.WhenAll(Enumerable.Repeat(ann, 4).Select(RequestAsync));
        await Claim.WithinAsync(0.01, () => reads.Count == 4, "four requests wait");

        var (fifth, ofOperator) = (await RequestAsync(ann), await RequestAsync(ops));
        reads.Released.SetResult();
        Assert.Equal((Problems.Overloaded.Status, 200), (fifth, ofOperator));
        Assert.All(await held, static status => Assert.Equal(200, status));

        async Task<int> RequestAsync(string token) => (await door.GetAsync("/sizes", ("Authorization", $"Bearer {token}"))).Status;
    }

    /// <summary>The first four reads wait.</summary>
    private sealed class HeldReads : IBulkReads
    {
        private int _count;

        public int Count => Volatile.Read(ref _count);

        public TaskCompletionSource Released { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public async Task<T?> ReadAsync<T>(ShardId shard, Func<IRecordView, SlotSet, T> read, int timeoutMs)
            where T : class
        {
            await (Interlocked.Increment(ref _count) <= 4 ? Released.Task : Task.CompletedTask);
            return null;
        }
    }
}
