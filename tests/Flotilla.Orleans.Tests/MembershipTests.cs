using System.Net;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Orleans.Tests;

/// <summary>The contract of <see cref="IMembershipTable"/>, from its documentation.</summary>
public sealed class MembershipTests(SharedSilo shared) : IDisposable
{
    private static readonly DateTime Noon = new(2026, 1, 1, 12, 0, 0, DateTimeKind.Utc);

    private readonly IHost _silo = shared.NewSilo();

    private IMembershipTable Table => _silo.Services.GetRequiredService<IMembershipTable>();

    public void Dispose() => _silo.Dispose();

    [Fact]
    public async Task A_row_comes_back_whole_with_the_version_that_wrote_it()
    {
        await Table.InitializeMembershipTableAsync(tryInitTableVersion: true);
        var empty = await Table.ReadAllAsync();
        Assert.Equal((0, 0), (empty.Members.Count, empty.Version.Version));
        var entry = Silo(1);
        entry.AddSuspector(Silo(2).SiloAddress, Noon.AddTicks(1));
        Assert.True(await Table.InsertRowAsync(entry, empty.Version.Next()));

        var read = await Table.ReadRowAsync(entry.SiloAddress);
        Assert.Equal(1, read.Version.Version);
        Assert.Equal(entry.ToFullString(), Assert.Single(read.Members).Item1.ToFullString());
        Assert.Equal(entry.SuspectTimes, read.Members[0].Item1.SuspectTimes);
        var missing = await Table.ReadRowAsync(Silo(2).SiloAddress);
        Assert.Equal((0, read.Version), (missing.Members.Count, missing.Version));
    }

    [Fact]
    public async Task A_write_fails_without_effect_if_the_table_or_the_row_is_not_as_it_was_read()
    {
        var old = (await Table.ReadAllAsync()).Version;
        await InsertAsync(Silo(1));
        var read = await Table.ReadAllAsync();
        var (tag, next) = (read.Members[0].Item2, read.Version.Next());
        Assert.False(await Table.InsertRowAsync(Silo(1), next));
        Assert.False(await Table.InsertRowAsync(Silo(2), old.Next()));
        Assert.False(await Table.UpdateRowAsync(Silo(2), tag, next));
        Assert.False(await Table.UpdateRowAsync(Silo(1), "other", next));
        Assert.False(await Table.UpdateRowAsync(Silo(1), tag, old.Next()));
        Assert.Equal(read.Version, (await Table.ReadAllAsync()).Version);

        Assert.True(await Table.UpdateRowAsync(Silo(1, SiloStatus.Dead), tag, next));
        read = await Table.ReadAllAsync();
        Assert.Equal((2, SiloStatus.Dead), (read.Version.Version, Assert.Single(read.Members).Item1.Status));
        Assert.False(await Table.UpdateRowAsync(Silo(1), tag, read.Version.Next()));
    }

    [Fact]
    public async Task Of_many_writers_one_wins_each_version()
    {
        await Task.WhenAll(Enumerable.Range(1, 12).Select(number => InsertAsync(Silo(number))));
        var read = await Table.ReadAllAsync();
        Assert.Equal((12, 12), (read.Members.Count, read.Version.Version));
    }

    [Fact]
    public async Task A_heartbeat_changes_only_its_time_and_survives_an_update_of_the_row()
    {
        await InsertAsync(Silo(1));
        var before = await Table.ReadAllAsync();
        await Table.UpdateIAmAliveAsync(new MembershipEntry { SiloAddress = Silo(1).SiloAddress, IAmAliveTime = Noon.AddHours(1) });
        Assert.Equal(before.Version, (await Table.ReadAllAsync()).Version);
        Assert.True(await Table.UpdateRowAsync(Silo(1), before.Members[0].Item2, before.Version.Next()));
        var row = (await Table.ReadAllAsync()).Members[0].Item1;
        Assert.Equal((Noon.AddHours(1), SiloStatus.Active), (row.IAmAliveTime, row.Status));
    }

    [Fact]
    public async Task Cleaning_up_removes_only_silos_that_are_dead_and_old()
    {
        MembershipEntry suspected = Silo(3, SiloStatus.Dead), beating = Silo(4, SiloStatus.Dead);
        suspected.AddSuspector(Silo(1).SiloAddress, Noon.AddHours(1));
        await Task.WhenAll(new[] { Silo(1), Silo(2, SiloStatus.Dead), suspected, beating }.Select(InsertAsync));
        beating.IAmAliveTime = Noon.AddHours(1);
        await Table.UpdateIAmAliveAsync(beating);
        await Table.CleanupDefunctSiloEntriesAsync(new DateTimeOffset(Noon.AddHours(1)));
        Assert.Equal([1, 3, 4], (await Table.ReadAllAsync()).Members.Select(static row => row.Item1.SiloAddress.Generation).Order());

        await Table.DeleteMembershipTableEntriesAsync("ow");
        Assert.NotEmpty((await Table.ReadAllAsync()).Members);
        await Table.DeleteMembershipTableEntriesAsync("own");
        Assert.Empty((await Table.ReadAllAsync()).Members);
    }

    private static MembershipEntry Silo(int number, SiloStatus status = SiloStatus.Active) => new()
    {
        SiloAddress = SiloAddress.New(IPAddress.IPv6Loopback, 11111, number),
        Status = status,
        ProxyPort = 30000,
        HostName = "host",
        SiloName = $"silo {number}",
        RoleName = "role",
        UpdateZone = 1,
        FaultZone = 2,
        StartTime = Noon,
        IAmAliveTime = Noon,
    };

    private async Task InsertAsync(MembershipEntry entry)
    {
        var read = await Table.ReadAllAsync();
        while (!await Table.InsertRowAsync(entry, read.Version.Next()))
        {
            var refused = read.Version.Version;
            read = await Table.ReadAllAsync();
            Assert.True(read.Version.Version > refused, "an insert has failed, and no other has won");
        }
    }
}
