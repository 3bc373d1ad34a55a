using System.Text.Json;
using System.Web;
using Flotilla.Backup.Folders;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Full and incremental backups in a folder, of a cluster whose records the test sets.</summary>
public sealed class Chains : IAsyncLifetime
{
    private const string Series = "00000000000000bb";

    private readonly SortedDictionary<string, (string Value, long ExpiresAtMs)> _records = new(StringComparer.Ordinal) { ["a"] = ("1", 0) };
    private readonly string _folder = Terminal.TempDir() + "/";
    private readonly Random _random = new(44);
    private ScriptedServer _server = null!;
    private Func<int, byte[]> _send = null!;
    private ulong? _salt; // Of the present request, if it asks for fingerprints.
    private int _border = 8192; // The first slot of shard 2.

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private string[] Files => [.. Directory.GetFiles(_folder).Order(StringComparer.Ordinal)];

    private string Steps => string.Join(' ', Files.Select(static file => Path.GetFileName(file)[5..9]));

    public async ValueTask InitializeAsync()
    {
        _server = await ScriptedServer.StartAsync();
        var shard = new ShardDocument(1, "active", "raft", "n1", 1, ["n1"], [], [], 8192, [], "1") { FormatLevel = FormatLevel.Newest };
        NodeDocument[] nodes = [new("n1", _server.Address.ToString(), null, null, true)];
        _server.Status = new("n1", false, $"{Samples.ClusterId:x16}", nodes, [shard, shard with { Id = 2 }], 0);
        _server.Status = _server.Status with { LastBackup = LastBackupDocument.None with { Series = Series } };
        _server.BackupSnapshot = request =>
        {
            var query = HttpUtility.ParseQueryString(request.Split('?').ElementAtOrDefault(1) ?? "");
            if (query["id"] is not { } id)
            {
                return AnswerAsSnapshot(request.Split('?')[0], query["shard"], query["salt"]);
            }

            var last = _server.Status.LastBackup!;
            var begun = (last.Begun ?? new([], 0)).With(id, query["folder"]);
            _server.Status = _server.Status with { LastBackup = last with { Series = query["series"] ?? last.Series, Begun = begun } };
            return [];
        };
        _send = Send;
    }

    public ValueTask DisposeAsync() => _server.DisposeAsync();

    [Fact, Slow, Trait("Hazard", "85")]
    public async Task Each_backup_that_is_kept_has_the_records_of_its_time_whatever_changed_or_moved()
    {
        var states = new Dictionary<string, KeyValuePair<string, (string, long)>[]>(StringComparer.Ordinal);
        for (var round = 1; round <= 13; round++)
        {
            for (var changes = round == 7 ? 0 : 40; changes > 0; changes--)
            {
                var value = _random.Next(80) == 0 ? Noise(300_000) : new('v', _random.Next(2));
                _records[$"k{_random.Next(60)}"] = (value, _random.Next(2) * 9000);
                _records.Remove($"k{_random.Next(100)}");
            }

            _border = round % 2 == 0 ? _random.Next(1, Slot.Count) : _border;
            states[await BackUpAsync("--full-every", "4", "--keep", "3")] = [.. _records];
            Assert.InRange(Files.Length, Math.Min(round, 3), 6);
            foreach (var file in Files)
            {
                Assert.Equal(states[file], (await Samples.ReadAsync(file)).Records.ToArray());
            }
        }

        Assert.Equal("3.00 3.01 3.02 3.03 4.00", Steps);
    }

    [Fact]
    public async Task A_backup_is_compressed_and_an_incremental_one_has_little_more_than_the_changes()
    {
        Fill(1000);
        var full = new FileInfo(await BackUpAsync()).Length;
        Fill(10);
        Assert.InRange(full, 500_000, 600_000);
        Assert.InRange(new FileInfo(await BackUpAsync()).Length, full / 100, full / 50);
    }

    [Fact, Slow]
    public async Task Every_changed_byte_and_every_truncation_is_noticed()
    {
        await RunAsync(0, "backup", _folder + "b");
        var bytes = await File.ReadAllBytesAsync(_folder + "b", Token);
        for (var at = 0; at < bytes.Length; at++)
        {
            await RefusesAsync([.. bytes[..at], (byte)(bytes[at] ^ (1 << (at % 8))), .. bytes[(at + 1)..]]);
            await RefusesAsync(bytes[..at]);
        }

        await RefusesAsync([.. bytes, 0]);
        await RefusesAsync([.. bytes, .. bytes]);

        static Task RefusesAsync(byte[] file) =>
            Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(new MemoryStream(file)));
    }

    [Fact, Slow]
    public async Task A_shard_that_a_node_broke_off_counts_for_nothing_and_cannot_fill_the_disk()
    {
        await BackUpAsync();
        Fill(2000);
        var breaks = 2;
        _send = shard => _salt is null && breaks-- > 0 ? Send(shard)[..700_000] : Send(shard);
        Assert.Equal(_records, (await Samples.ReadAsync(await BackUpAsync())).Records);
        Assert.InRange(new FileInfo(await BackUpAsync()).Length, 0, 2000);

        breaks = int.MaxValue;
        Assert.Contains("interrupted 17 times", (await RunAsync(5, "backup", _folder, "--keep", "1")).Err, StringComparison.Ordinal);
        Assert.Equal("1.00 1.01 1.02", Steps);
    }

    [Slow]
    [Theory, InlineData("missing", "needs 000001.00"), InlineData("cut", "it is truncated"), InlineData("replaced", "is not the backup")]
    public async Task A_base_that_is_not_sound_is_named_and_the_next_backup_is_full(string fault, string why)
    {
        var full = await BackUpAsync();
        await BackUpAsync();
        await (fault switch
        {
            "missing" => Task.Run(() => File.Delete(full), Token),
            "cut" => File.WriteAllBytesAsync(full, (await File.ReadAllBytesAsync(full, Token))[..^1], Token),
            _ => RunAsync(0, "backup", full),
        });

        var refused = await RunAsync(1, "restore", _folder);
        Assert.Contains(why, refused.Err, StringComparison.Ordinal);
        Assert.Contains(Path.GetFileName(full), refused.Err, StringComparison.Ordinal);
        Assert.Empty(_server.Applied);
        Assert.Contains("this is a full backup", (await RunAsync(0, "backup", _folder, "--incremental")).Err, StringComparison.Ordinal);
        await RunAsync(0, "restore", _folder);
        Assert.Equal("1", _server.Get("a"));
    }

    [Fact, Trait("Hazard", "85")]
    public async Task A_backup_whose_base_is_deleted_meanwhile_becomes_a_full_one()
    {
        var full = await BackUpAsync();
        await BackUpAsync();
        _send = shard =>
        {
            File.Delete(full);
            return Send(shard);
        };
        Assert.Contains("needs 000001.00", (await RunAsync(0, "backup", _folder, "--incremental")).Err, StringComparison.Ordinal);
        Assert.Equal("1.01 2.00", Steps);
        Assert.Contains("can't be restored", (await RunAsync(0, "backup", _folder, "--list")).Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_empty_successor_with_the_same_id_neither_hides_nor_deletes_the_backups_of_a_lost_cluster()
    {
        await BackUpAsync();
        _records.Clear();
        _server.Status = _server.Status! with { LastBackup = LastBackupDocument.None };
        await BackUpAsync("--keep", "1");
        Assert.Equal("1.00 2.00", Steps);
        await RunAsync(2, "restore", _folder);
    }

    [Fact]
    public async Task Nothing_builds_on_a_damaged_value_and_its_backup_displaces_no_good_one()
    {
        Fill(100);
        await BackUpAsync();
        using (var full = File.OpenHandle(await BackUpAsync("--full-every", "1"), access: FileAccess.Write))
        {
            await RandomAccess.WriteAsync(full, new byte[100], 5000, Token);
        }

        Assert.Equal(_records, (await Samples.ReadAsync(await BackUpAsync("--keep", "2"))).Records);
        Assert.Equal("1.00 2.00 3.00", Steps);
        await BackUpAsync("--keep", "3", "--full-every", "1");
        Assert.Equal("1.00 2.00 3.00 4.00", Steps);
        await BackUpAsync("--keep", "3");
        Assert.Equal("3.00 4.00 4.01", Steps);
    }

    [Fact]
    public async Task A_damaged_chain_between_good_ones_counts_in_no_later_run()
    {
        await BackUpAsync();
        await BackUpAsync("--full-every", "1");
        await File.WriteAllTextAsync(await BackUpAsync("--full-every", "1"), "damaged", Token);
        await BackUpAsync();
        await BackUpAsync("--keep", "4");
        Assert.Equal("1.00 2.00 3.00 4.00 4.01", Steps);
    }

    [Theory, Slow, InlineData(1), InlineData(BegunBackupsDocument.MaxBackups + 1), Trait("Hazard", "85")]
    public async Task A_cluster_and_a_copy_of_its_disks_delete_only_their_own_backups(int backupsElsewhere)
    {
        await BackUpAsync();
        var copy = _server.Status;
        await BackUpAsync();
        var original = _server.Status;

        _server.Status = copy;
        await BackUpElsewhereAsync(backupsElsewhere);
        await BackUpAsync("--keep", "1");
        await BackUpAsync("--keep", "1", "--full-every", "1");
        Assert.Equal("1.00 1.01 3.00", Steps);
        await RunAsync(2, "restore", _folder);

        _server.Status = original;
        await BackUpAsync("--keep", "1", "--full-every", "1");
        Assert.Equal("3.00 4.00", Steps);
    }

    [Fact, Slow]
    public async Task Retention_goes_on_in_a_folder_whose_older_backups_the_cluster_has_forgotten()
    {
        for (var chain = 1; chain <= 30; chain++)
        {
            await BackUpAsync("--full-every", "1");
        }

        await BackUpElsewhereAsync(BegunBackupsDocument.MaxBackups + 1);
        Assert.Equal(BegunBackupsDocument.MaxBackups, _server.Status!.LastBackup!.Begun!.Backups.Count);
        var made = await BackUpAsync("--keep", "1", "--full-every", "1");
        Assert.Equal([made], Files);
    }

    [Fact]
    public async Task What_a_copy_writes_at_the_same_time_stays()
    {
        await BackUpAsync();
        var id = BackupName.NewId(DateTimeOffset.UtcNow);
        _send = shard =>
        {
            File.WriteAllText(_folder + BackupName.Of(1, 1, id, Series).Text, "");
            File.WriteAllText(_folder + BackupName.Of(2, 0, id, "00000000000000aa").Text + ".partial", "");
            return Send(shard);
        };
        await BackUpAsync("--keep", "1", "--full-every", "1");
        Assert.Equal("1.00 1.01 2.00 2.00", Steps);
    }

    [Fact]
    public void Backups_of_which_a_cluster_has_no_ids_are_its_own_up_to_the_time_that_it_knows()
    {
        var released = new LastBackupDocument(100_000, 5000, 1) { Series = Series };
        var own = new OwnBackups(released, []);
        Assert.True(own.Has(At(100)));
        Assert.False(own.Has(At(101)));

        static BackupName At(int second) => BackupName.Of(1, 0, BackupName.NewId(DateTimeOffset.FromUnixTimeSeconds(second)), Series);
    }

    [Fact]
    public async Task A_backup_that_ignores_transactions_is_not_called_whole()
    {
        await BackUpAsync("--ignore-transactions");
        Assert.Matches("half of any transaction\nundamaged:", (await RunAsync(0, "backup", "--verify", _folder)).Err);
        Assert.Contains("half of any transaction", (await RunAsync(0, "restore", _folder)).Err, StringComparison.Ordinal);
        await BackUpAsync();
        Assert.Contains("whole:", (await RunAsync(0, "backup", "--verify", _folder)).Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Retention_goes_by_numbers_and_spares_other_files_and_clusters()
    {
        var future = BackupName.NewId(DateTimeOffset.UnixEpoch.AddYears(200));
        _server.Status = _server.Status! with { LastBackup = _server.Status.LastBackup! with { Begun = new([new(future, null)], 0) } };
        string[] staying = [BackupName.Of(1, 0, future, "00000000000000aa").Text, "monday.flotilla", "monday.flotilla.partial"];
        string[] going = [BackupName.Of(2, 0, future, Series).Text, BackupName.Of(3, 0, future, Series).Text + ".partial"];
        foreach (var name in staying.Concat(going))
        {
            await File.WriteAllTextAsync(_folder + name, "", Token);
        }

        var made = await BackUpAsync("--keep", "1");
        Assert.Equal(staying.Select(name => _folder + name).Append(made).Order(StringComparer.Ordinal), Files);
        Assert.Contains("backups of 2 clusters", (await RunAsync(2, "restore", _folder)).Err, StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task More_shards_than_are_merged_at_a_time_come_back_whole()
    {
        const int shards = 40;
        _server.Status = _server.Status! with
        {
            Shards = [.. Enumerable.Range(1, shards).Select(id => _server.Status.Shards[0] with { Id = id })],
        };
        _send = shard => Send(shard, SlotSet.Where(slot => (slot.Value * shards / Slot.Count) + 1 == shard));
        Fill(300);
        await BackUpAsync();
        _records["k1"] = ("changed", 0);

        Assert.Equal(_records.ToArray(), (await Samples.ReadAsync(await BackUpAsync())).Records.ToArray());
        Assert.Equal("1.00 1.01", Steps);
    }

    [Theory, Slow]
    [InlineData("--prefix a", "a ab")]
    [InlineData("--database 1", "{redis:1}a {redis:1}b")]
    [InlineData("--database 1 --prefix b", "{redis:1}b")]
    [InlineData("--database 0", "a ab b {redis:0}a")]
    [InlineData("--prefix c", "")]
    [InlineData("--prefix a --as-prefix old/", "old/ old/b")]
    [InlineData("--prefix a --as-prefix a", "a ab")]
    [InlineData("--database 1 --as-database 2", "{redis:2}a {redis:2}b")]
    [InlineData("--database 1 --as-prefix old:", "{redis:1}old:a {redis:1}old:b")]
    [InlineData("--database 1 --prefix b --as-database 0 --as-prefix c", "c")]
    [InlineData("--database 0 --as-database 2", "{redis:2}a {redis:2}ab {redis:2}b {redis:2}{redis:0}a")]
    public async Task A_part_of_a_backup_is_restored(string flags, string keys)
    {
        Array.ForEach(["ab", "b", "{redis:0}a", "{redis:1}a", "{redis:1}b", "{redis:10}a"], key => _records[key] = ("v", 0));
        await RunAsync(keys.Length > 0 ? 0 : 3, ["restore", await BackUpAsync(), .. flags.Split(' ')]);
        Assert.Equal(keys, string.Join(' ', _server.Applied.Order(StringComparer.Ordinal)));
    }

    [Theory]
    [InlineData("--as-database 2", "needs --database")]
    [InlineData("--database 1 --as-database 0", "needs --as-prefix")]
    [InlineData("--as-prefix old/ --only-users", "restores no records")]
    public async Task A_new_name_that_makes_no_sense_is_refused(string flags, string reason)
    {
        var refused = await Terminal.RunAsync(["restore", await BackUpAsync(), .. flags.Split(' ')], _server.Env);
        Assert.Equal(ExitCode.Usage, refused.Exit);
        Assert.Contains(reason, refused.Err, StringComparison.Ordinal);
    }

    private string Noise(int length) => _random.GetHexString(length);

    private void Fill(int count) => Enumerable.Range(0, count).ToList().ForEach(i => _records[$"k{i}"] = (Noise(1024), 0));

    private byte[] AnswerAsSnapshot(string method, string? shard, string? salt)
    {
        _salt = salt is null ? null : Convert.ToUInt64(salt, 16);
        var shards = string.Join(',', _server.Status!.Shards.Select(static one => $$"""{"shard":{{one.Id}},"nodes":["n1"]}"""));
        return (method, shard) switch
        {
            ("POST", null) => Samples.Bytes($$"""{"view":"1","shards":[{{shards}}]}"""),
            ("POST", _) => [.. ValueRequest.Parse(_server.Requests.Last().Body)!.SelectMany(ValueWithLength)],
            ("GET", not null) => _send(int.Parse(shard)),
            _ => [],
        };

        byte[] ValueWithLength(ReadOnlyMemory<byte> key)
        {
            var value = Samples.Bytes(_records[System.Text.Encoding.UTF8.GetString(key.Span)].Value);
            return [.. BitConverter.GetBytes(value.Length), .. value];
        }
    }

    private byte[] Send(int shard) => Send(shard, SlotSet.Where(slot => slot.Value < _border == (shard == 1)));

    private byte[] Send(int shard, SlotSet slots)
    {
        var puts = _records.Where(record => slots.Contains(Slot.Of(Samples.Bytes(record.Key))))
            .Select(static record => Samples.Put(record.Key, record.Value.Value, Math.Max(0, record.Value.ExpiresAtMs - 1000)));
        using var fingerprints = _salt is { } salt ? new Fingerprints(salt) : null;
        return Samples.Sent(shard, Samples.ImageOf(1000, slots, [.. puts]), fingerprints is null ? null : fingerprints.Of);
    }

    private async Task BackUpElsewhereAsync(int times)
    {
        var elsewhere = Terminal.TempDir() + "/";
        for (var i = 0; i < times; i++)
        {
            await RunAsync(0, "backup", elsewhere);
        }
    }

    private async Task<string> BackUpAsync(params string[] flags) => JsonElement
        .Parse((await RunAsync(0, ["backup", _folder, "--incremental", "--output", "json", .. flags])).Out)
            .GetProperty("file").GetString()!;

    private async Task<CliResult> RunAsync(int exit, params string[] line)
    {
        var result = await Terminal.RunAsync(line, new Env { ["FLOTILLA_ENDPOINT"] = _server.Url });
        Assert.True(result.Exit == exit, $"{result.Exit}: {result.Err}");
        return result;
    }
}
