using Flotilla.Client;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Serialization;
using Orleans.Storage;

namespace Flotilla.Orleans.Tests;

/// <summary>The contracts of <see cref="IGrainStorage"/> and <see cref="IReminderTable"/>, from their documentation.</summary>
public sealed class StorageTests(SharedSilo shared) : IDisposable
{
    private static readonly GrainId Grain = GrainId.Create("counter", "a/b");

    private readonly IHost _silo = shared.NewSilo();

    private IGrainStorage Storage => _silo.Services.GetRequiredService<IGrainStorage>();

    private IReminderTable Reminders => _silo.Services.GetRequiredService<IReminderTable>();

    public void Dispose() => _silo.Dispose();

    [Fact]
    public void A_storage_error_reaches_another_process_with_its_cause()
    {
        var serializer = _silo.Services.GetRequiredService<Serializer>();
        Exception sent = new OrleansException("not written", new FlotillaException(CallOutcome.Unknown, "timeout", "no answer"));
        var cause = Assert.IsType<FlotillaException>(serializer.Deserialize<Exception>(serializer.SerializeToArray(sent))!.InnerException);
        Assert.Equal((CallOutcome.Unknown, "timeout", "no answer"), (cause.Outcome, cause.Code, cause.Message));
    }

    [Fact]
    public async Task A_list_is_not_taken_for_an_empty_state()
    {
        var database = _silo.Services.GetRequiredService<FlotillaDatabase>();
        var service = _silo.Services.GetRequiredService<IOptions<ClusterOptions>>().Value.ServiceId;
        await Storage.WriteStateAsync("count", Grain, await ReadAsync());
        var key = (await database.ScanAsync("").SingleAsync(one => one.Key.ToString().Contains(service, StringComparison.Ordinal))).Key;
        await database.DeleteAsync(key);
        FlotillaBytes push = $"*3\r\n$5\r\nRPUSH\r\n${key.Memory.Length}\r\n{key}\r\n$1\r\na\r\n";
        await database.Client.SendRedisAsync(key.Memory, push.Memory);
        Assert.Equal("wrong_type", (await Assert.ThrowsAsync<FlotillaException>(() => ReadAsync())).Code);
    }

    [Fact]
    public async Task A_state_is_new_until_it_is_written_and_again_after_it_is_cleared()
    {
        var state = await ReadAsync();
        Assert.Equal((0, null, false), (state.State!.Count, state.ETag, state.RecordExists));
        await Storage.ClearStateAsync("count", Grain, state);
        state.State!.Count = 7;
        await Storage.WriteStateAsync("count", Grain, state);
        var read = await ReadAsync();
        Assert.Equal((7, state.ETag, true), (read.State!.Count, read.ETag, read.RecordExists));
        await Storage.ClearStateAsync("count", Grain, state);
        Assert.Equal((0, null, false), (state.State.Count, state.ETag, state.RecordExists));
        Assert.False((await ReadAsync()).RecordExists);
    }

    [Fact]
    public async Task Of_two_activations_that_have_read_the_same_only_one_writes()
    {
        for (var round = 0; round < 2; round++)
        {
            var (first, second) = (await ReadAsync(), await ReadAsync());
            await Storage.WriteStateAsync("count", Grain, first);
            await Assert.ThrowsAsync<InconsistentStateException>(() => Storage.WriteStateAsync("count", Grain, second));
            await Assert.ThrowsAsync<InconsistentStateException>(() => Storage.ClearStateAsync("count", Grain, second));
            Assert.Equal(first.ETag, (await ReadAsync()).ETag);
        }

        var late = await ReadAsync();
        await Storage.ClearStateAsync("count", Grain, await ReadAsync());
        await Assert.ThrowsAsync<InconsistentStateException>(() => Storage.WriteStateAsync("count", Grain, late));
    }

    [Fact]
    public async Task Different_names_never_share_a_record()
    {
        (string State, GrainId Grain)[] names =
        [
            ("count", Grain), ("b/count", GrainId.Create("counter", "a")), ("count", GrainId.Create("counter/a", "b")),
            ("count", GrainId.Create("counter", "a%2Fb")), ("count", GrainId.Create(Grain.Type, new IdSpan([254]))),
            ("count", GrainId.Create(Grain.Type, new IdSpan([255]))),
        ];
        foreach (var storage in new[] { Storage, _silo.Services.GetRequiredKeyedService<IGrainStorage>("other") })
        {
            foreach (var (name, grain) in names)
            {
                var state = new GrainState<CounterState>(new CounterState());
                await storage.WriteStateAsync(name, grain, state);
                Assert.True(state.RecordExists);
            }
        }
    }

    [Fact]
    public async Task A_reminder_is_replaced_by_its_name_and_removed_by_its_ETag()
    {
        var entry = new ReminderEntry { GrainId = Grain, ReminderName = "r/1", StartAt = DateTime.UtcNow, Period = new TimeSpan(601) };
        Assert.Null(await Reminders.ReadRow(Grain, "r/1"));
        var (old, tag) = (await Reminders.UpsertRow(entry), await Reminders.UpsertRow(entry));
        var read = Assert.Single((await Reminders.ReadRows(Grain)).Reminders);
        Assert.Equal(
            (Grain, "r/1", entry.StartAt, entry.Period, tag), (read.GrainId, read.ReminderName, read.StartAt, read.Period, read.ETag));
        Assert.False(await Reminders.RemoveRow(Grain, "r/1", old!));
        Assert.False(await Reminders.RemoveRow(Grain, "r/1", "no version"));
        Assert.True(await Reminders.RemoveRow(Grain, "r/1", tag!));
        Assert.False(await Reminders.RemoveRow(Grain, "r/1", tag!));
    }

    [Fact]
    public async Task Any_two_points_divide_the_ring_of_reminders_without_a_gap_or_an_overlap()
    {
        var grains = Enumerable.Range(0, 100).Select(static i => GrainId.Create("counter", $"{i}")).ToList();
        await Task.WhenAll(grains.Select(grain => Reminders.UpsertRow(new ReminderEntry { GrainId = grain, ReminderName = "r" })));
        var hashes = grains.Select(static grain => grain.GetUniformHashCode()).Order().ToArray();
        async Task<IEnumerable<uint>> ReadAsync(uint begin, uint end) =>
            (await Reminders.ReadRows(begin, end)).Reminders.Select(static entry => entry.GrainId.GetUniformHashCode()).Order();

        foreach (var (low, high) in new[] { (0, 99), (10, 11), (20, 70), (98, 99) })
        {
            Assert.Equal(hashes[(low + 1)..(high + 1)], await ReadAsync(hashes[low], hashes[high]));
            Assert.Equal([.. hashes[..(low + 1)], .. hashes[(high + 1)..]], await ReadAsync(hashes[high], hashes[low]));
            Assert.Equal(hashes, await ReadAsync(hashes[low], hashes[low]));
        }

        for (var width = 1u; width > 0; width <<= 1)
        {
            Assert.Contains(hashes[0], await ReadAsync(hashes[0] - width, hashes[0]));
            Assert.Contains(hashes[99], await ReadAsync(hashes[99] - 1, hashes[99] - 1 + width));
        }

        await Reminders.TestOnlyClearTable();
        Assert.Empty(await ReadAsync(0, 0));
    }

    private async Task<GrainState<CounterState>> ReadAsync()
    {
        var state = new GrainState<CounterState>();
        await Storage.ReadStateAsync("count", Grain, state);
        return state;
    }
}
