using System.Diagnostics;
using System.Globalization;
using System.Security.Cryptography;
using Flotilla.Machines.Disk;
using Flotilla.Machines.RocksDb;
using Flotilla.Storage.Records;
using Flotilla.Testing;
using Flotilla.Testing.Records;
using Flotilla.Testing.Waiting;

namespace Flotilla.Storage.Tests.Records;

/// <summary>The real RocksDB, also on bad days.</summary>
public sealed class RocksDiskTests(ITestOutputHelper output) : RecordDiskContract, IDisposable
{
    private const int Keys = 60;

    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("flotilla-records-");

    private string Folder => Path.Combine(_root.FullName, "records");

    public void Dispose() => _root.Delete(recursive: true);

    protected override IRecordDisk Open() => new RocksDisk(Folder, 1 << 20);

    [Theory, Slow]
    [InlineData("fsync,fdatasync")]
    [InlineData("link,linkat")]
    [InlineData("unlink,unlinkat")]
    [InlineData("write")]
    [Trait("Hazard", "14")]
    public void A_kill_during_a_checkpoint_loses_nothing(string calls)
    {
        var (acknowledged, kills) = (Prepare(Folder), 0);
        for (var nth = 1; kills < (Soak.IsOn ? 50 : 2); nth += Soak.IsOn ? 1 : 13)
        {
            var (exitCode, lines) = Checkpointer($"{calls}:signal=KILL:when={nth}", count: 1000);
            Assert.Equal(128 + 9, exitCode);
            acknowledged = lines.Select(static line => ulong.Parse(line, CultureInfo.InvariantCulture)).LastOrDefault(acknowledged);
            kills += lines.Length > 0 ? 1 : 0; // The others may have struck during the start.
            using var disk = Open();
            Assert.True(new NumberedCheckpoints(disk, Keys).IsWhole(acknowledged), $"killed at call {nth}");
            Assert.Empty(Directory.GetFiles(Folder, "*.part"));
        }
    }

    [Fact]
    [Trait("Hazard", "9")]
    public void After_a_failed_sync_no_commit_succeeds_until_the_next_start()
    {
        var (acknowledged, repaired) = (Prepare(Folder), false);
        for (var nth = 12; nth < 40 && (nth < 15 || !repaired); nth++)
        {
            var lines = Checkpointer($"fsync,fdatasync:error=EIO:when={nth}", count: 30).Lines;
            var done = lines.TakeWhile(static line => char.IsDigit(line[0])).ToList();
            Assert.Contains("Input/output error", lines[done.Count], StringComparison.Ordinal);
            Assert.All(lines[(done.Count + 1)..], static line => Assert.StartsWith("An earlier commit", line, StringComparison.Ordinal));
            using var disk = Open();
            Assert.True(new NumberedCheckpoints(disk, Keys).IsWhole(acknowledged += (ulong)done.Count));
            repaired |= new NumberedCheckpoints(disk, Keys).Last > acknowledged;
            acknowledged = new NumberedCheckpoints(disk, Keys).Last;
        }

        Assert.True(repaired, "no sync of the MANIFEST has failed");
    }

    [Theory, Slow]
    [InlineData("fsync,fdatasync:signal=KILL")]
    [InlineData("link,linkat:signal=KILL")]
    [InlineData("unlink,unlinkat:signal=KILL")]
    [InlineData("fsync,fdatasync:error=EIO")]
    [Trait("Hazard", "14")]
    public void A_commit_of_several_files_is_whole_or_absent_after_a_fault_at_each_step(string fault)
    {
        using (var disk = Open())
        {
            SplitCommits.WriteNext(disk);
        }

        // The fault comes later and later. A start survives some faults, so only several successes in a row show that all steps are done.
        for (var (nth, successes) = (1, 0); successes < 4; nth++)
        {
            var before = LastCommit();
            var lines = Checkpointer($"{fault}:when={nth}", count: 1, keys: "split").Lines;
            var isAcknowledged = lines is [var line] && line == $"{before + 1}";
            var after = LastCommit();
            output.WriteLine($"call {nth}: {after - before} commit; {string.Concat(lines)}");
            Assert.InRange(after, isAcknowledged ? before + 1 : before, before + 1);
            Assert.Empty(Directory.GetFiles(Folder, "*.part"));
            successes = isAcknowledged ? successes + 1 : 0;
        }

        ulong LastCommit()
        {
            using var disk = Open();
            return SplitCommits.Last(disk);
        }
    }

    [Theory]
    [InlineData(0, 1, 2), InlineData(1, 2), InlineData(2), InlineData(0, 2)]
    public void The_files_of_a_commit_that_failed_at_the_manifest_are_put_back(params int[] deleted)
    {
        using (var disk = Open())
        {
            SplitCommits.WriteNext(disk);
        }

        var files = Directory.GetFiles(Folder, "*.sst").Order(StringComparer.Ordinal).ToList();
        Assert.Equal(3, files.Count);
        for (var i = 0; i < files.Count; i++)
        {
            File.Copy(files[i], Path.Combine(Folder, $"left-{i}.part"));
        }

        Array.ForEach(deleted, i => File.Delete(files[i]));
        using var repaired = Open();
        Assert.Equal(1UL, SplitCommits.Last(repaired));
        Assert.Empty(Directory.GetFiles(Folder, "*.part"));
    }

    [Fact]
    public void A_repair_that_has_crashed_during_a_wrong_guess_is_repeated()
    {
        using (var disk = Open())
        {
            SplitCommits.WriteNext(disk);
        }

        // The guess has given the second file the number of the first, and the first one the number before that.
        var files = Directory.GetFiles(Folder, "*.sst").Order(StringComparer.Ordinal).ToList();
        string[] guesses = [Path.Combine(Folder, "000000.sst"), files[0], files[1]];
        for (var i = 0; i < files.Count; i++)
        {
            File.Move(files[i], guesses[i]);
            File.AppendAllText(Path.Combine(Folder, "renames"), $"left-{i}.part {Path.GetFileName(guesses[i])}\n");
        }

        using var repaired = Open();
        Assert.Equal(1UL, SplitCommits.Last(repaired));
        Assert.False(File.Exists(Path.Combine(Folder, "renames")));
    }

    [Theory, Slow]
    [InlineData("EPERM")]
    [InlineData("ENOSYS")]
    [InlineData("EOPNOTSUPP")]
    public void On_a_file_system_without_hard_links_checkpoints_are_copied(string error)
    {
        var last = Prepare(Folder);
        var (exitCode, lines) = Checkpointer($"link,linkat:error={error}", count: 3);

        Assert.Equal(0, exitCode);
        Assert.Equal([$"{last + 1}", $"{last + 2}", $"{last + 3}"], lines);
        Assert.Empty(Directory.GetFiles(Folder, "*.part"));
        using var disk = Open();
        Assert.True(new NumberedCheckpoints(disk, Keys).IsWhole(last + 3));
    }

    [Theory]
    [InlineData("*.sst")]
    [InlineData("MANIFEST-*")]
    [InlineData("CURRENT")]
    [InlineData("OPTIONS-*")]
    [InlineData("IDENTITY")]
    [InlineData("*.log")]
    [Trait("Hazard", "11")]
    public void A_file_that_is_missing_truncated_or_changed_is_refused_or_not_needed(string pattern)
    {
        var good = Path.Combine(_root.FullName, "good");
        var (last, refused, named, harmless) = (Prepare(good), 0, 0, 0);
        var name = Path.GetFileName(Directory.GetFiles(good, pattern).Max(StringComparer.Ordinal)!);
        foreach (var (what, damaged) in DamagesOf(File.ReadAllBytes(Path.Combine(good, name))))
        {
            Directory.CreateDirectory(Folder);
            foreach (var file in new DirectoryInfo(good).GetFiles().Where(file => file.Name != name || damaged is not null))
            {
                File.WriteAllBytes(Path.Combine(Folder, file.Name), file.Name == name ? damaged! : File.ReadAllBytes(file.FullName));
            }

            try
            {
                using var disk = Open();
                Assert.True(new NumberedCheckpoints(disk, Keys).IsWhole(last), what);
                Assert.Null(new RecordStores(disk).Check([], long.MaxValue));
                harmless++;
            }
            catch (DamagedRecordsException e)
            {
                // For damage to the properties of a sorted file, RocksDB names only the MANIFEST that lists it.
                var isNamed = e.Message.Contains(name.Split('-')[0], StringComparison.Ordinal);
                Assert.True(isNamed || e.Message.Contains("MANIFEST", StringComparison.Ordinal), $"{name} {what}: {e.Message}");
                named += isNamed ? 1 : 0;
                refused++;
            }

            Directory.Delete(Folder, recursive: true);
        }

        output.WriteLine($"{name}: {refused} refused, {named} of them by name; {harmless} harmless");
        Assert.InRange(named, refused / 2, refused);
    }

    [Fact]
    [Trait("Hazard", "16")]
    public async Task A_full_disk_refuses_commits_serves_reads_and_takes_commits_again_once_it_has_space()
    {
        using var small = new SmallDisk(Folder, mebibytes: 32);
        using var disk = new RocksDisk(Path.Combine(small.SeenFromOutside, "records"), 1 << 20);
        var checkpoints = new NumberedCheckpoints(disk, 10_000);
        Assert.True(Commits() && Commits() && Commits());
        small.Fill(leaveMiB: 0);
        disk.Compact([], [], CancellationToken.None); // A compaction meets the full disk too.
        Assert.False(Commits());
        Assert.True(checkpoints.IsWhole(3));
        small.Free();
        await Eventually.IsTrueAsync(Commits, "RocksDB has noticed the free space");
        Assert.True(checkpoints.IsWhole(4));

        bool Commits()
        {
            try
            {
                checkpoints.WriteNext();
                return true;
            }
            catch (IOException e) when (NoSpace.IsCauseOf(e))
            {
                return false;
            }
        }
    }

    [Fact]
    [Trait("Hazard", "16")]
    public async Task After_a_compaction_has_filled_the_disk_deleted_records_are_freed_with_less_space_than_their_files_take()
    {
        using var small = new SmallDisk(Folder, mebibytes: 32);
        using var disk = new RocksDisk(Path.Combine(small.SeenFromOutside, "records"), 1 << 20);
        var value = RandomNumberGenerator.GetBytes(100_000);
        for (var file = 0; file < 4; file++)
        {
            var keys = Enumerable.Range(0, 40).Select(key => new[] { (byte)key, (byte)file }).ToList();
            disk.Commit(batch => keys.ForEach(key => batch.Put(key, value)));
        }

        small.Fill(leaveMiB: 10);
        disk.Compact([], [], CancellationToken.None);
        Assert.InRange(disk.Bytes, 16_000_000, 17_000_000);

        await CommitOnceThereIsSpaceAsync(disk, static batch => batch.DeleteRange([0], [20]));
        disk.Compact([], [], CancellationToken.None);
        Assert.InRange(disk.Bytes, 8_000_000, 9_000_000);
    }

    [Fact]
    [Trait("Hazard", "16")]
    public async Task A_compaction_that_has_filled_the_disk_goes_on_by_itself_once_there_is_space()
    {
        using var small = new SmallDisk(Folder, mebibytes: 48);
        using var disk = new RocksDisk(Path.Combine(small.SeenFromOutside, "records"), 1 << 20);
        small.Fill(leaveMiB: 24);
        var value = RandomNumberGenerator.GetBytes(100_000);
        for (var file = 0; file < 10; file++)
        {
            var keys = Enumerable.Range(0, 20).Select(key => new[] { (byte)key, (byte)file }).ToList();
            await CommitOnceThereIsSpaceAsync(disk, batch => keys.ForEach(key => batch.Put(key, value)));
        }

        await Eventually.IsTrueAsync(() => disk.CompactionFailure is not null, "a compaction has filled the disk");
        List<CompactionBacklog> backlogs = [];
        for (var file = 0; file < 50; file++)
        {
            backlogs.Add(disk.Backlog);
            await CommitOnceThereIsSpaceAsync(disk, static batch => batch.Put([1, 1], [1]));
        }

        Assert.Equal([CompactionBacklog.Usual, CompactionBacklog.High, CompactionBacklog.Full], backlogs.Distinct());
        Assert.Equal(24, backlogs.Count(static backlog => backlog == CompactionBacklog.High));
        small.Free();
        await Eventually.IsTrueAsync(
            () => disk is { CompactionFailure: null, Backlog: CompactionBacklog.Usual }, "the compactions have succeeded");
    }

    [Fact]
    [Trait("Hazard", "16")]
    public void A_compaction_whose_input_is_deleted_takes_no_temporary_space()
    {
        _ = Prepare(Folder);
        using var disk = Open();

        disk.Compact([], [], CancellationToken.None);

        Assert.Equal(0, disk.MeasureCompacting());
    }

    [Fact]
    [Trait("Hazard", "5")]
    public void A_failed_compaction_prevents_neither_later_commits_nor_later_compactions()
    {
        var last = Prepare(Folder);
        using var disk = Open();
        var bytes = disk.MeasureFiles();

        // Folders take the names that the compaction's output file may get.
        var names = Enumerable.Range(1, 200).Select(number => Path.Combine(Folder, $"{number:D6}.sst"));
        var folders = names.Where(static name => !File.Exists(name)).Select(Directory.CreateDirectory).ToList();
        disk.Compact([], [], CancellationToken.None);
        Assert.Equal(bytes, disk.MeasureFiles());
        folders.ForEach(static folder => folder.Delete());

        var checkpoints = new NumberedCheckpoints(disk, Keys);
        checkpoints.WriteNext();
        disk.Compact([], [], CancellationToken.None);
        Assert.InRange(disk.Bytes, 1, bytes - 1);
        Assert.True(checkpoints.IsWhole(last + 1));
    }

    [Fact, Slow]
    public void The_manifest_does_not_grow_with_the_number_of_commits()
    {
        // Each commit adds the first and the last key of its file to the MANIFEST, so these add over 3 MB.
        var key = new byte[4096];
        using (var disk = Open())
        {
            for (var commit = 1; commit <= 400; commit++)
            {
                disk.Commit(batch => batch.Put(key, BitConverter.GetBytes(commit)));
                if (commit % 8 == 0)
                {
                    disk.Compact([], [], CancellationToken.None);
                }
            }

            Assert.InRange(new DirectoryInfo(Folder).GetFiles("MANIFEST-*").Sum(static file => file.Length), 1, 1_200_000);
        }

        using var reopened = Open();
        Assert.Equal(BitConverter.GetBytes(400), reopened.Find(key));
    }

    [Fact]
    public void A_leftover_does_not_replace_another_missing_file()
    {
        Prepare(Folder);
        var files = Directory.GetFiles(Folder, "*.sst").Order(StringComparer.Ordinal).ToList();
        File.Copy(files[1], Path.Combine(Folder, "left.part"));
        File.Delete(files[0]);
        Assert.Contains(files[0], Assert.Throws<DamagedRecordsException>(Open).Message, StringComparison.Ordinal);
        Assert.False(File.Exists(files[0]));
    }

    [Fact]
    public void A_database_is_open_once_and_until_its_last_view_ends()
    {
        var disk = Open();
        Put(disk, "a=1");
        var view = disk.TakeView();
        disk.Dispose();
        Assert.Equal("a=1", Text(view));
        Assert.Throws<IOException>(Open);
        view.Dispose();
        Assert.Throws<ObjectDisposedException>(() => Text(view));
        Assert.Throws<ObjectDisposedException>(() => disk.Find("a"u8));
        Open().Dispose();
    }

    private static IEnumerable<(string What, byte[]? Bytes)> DamagesOf(byte[] file)
    {
        yield return ("missing", null);
        yield return ("longer", [.. file, .. new byte[20].Select(static (_, i) => (byte)(i + 1))]);

        // The end of a file describes the rest.
        for (var at = file.Length - 1; at >= 0; at -= 1 + ((file.Length - at) / (Soak.IsOn ? 100 : 1)))
        {
            yield return ($"truncated at {at}", file[..at]);
            yield return ($"changed at {at}", [.. file[..at], (byte)(file[at] ^ 0x10), .. file[(at + 1)..]]);
        }
    }

    private static async Task CommitOnceThereIsSpaceAsync(RocksDisk disk, Action<IDiskBatch> write)
    {
        await Eventually.IsTrueAsync(Commits, "the failed compaction has deleted its files");

        bool Commits()
        {
            try
            {
                disk.Commit(write);
                return true;
            }
            catch (IOException e) when (NoSpace.IsCauseOf(e))
            {
                return false;
            }
        }
    }

    private static ulong Prepare(string folder)
    {
        using var disk = new RocksDisk(folder, 1 << 20);
        var checkpoints = new NumberedCheckpoints(disk, Keys);
        while (checkpoints.Last < 4)
        {
            checkpoints.WriteNext();
        }

        return checkpoints.Last;
    }

    // Runs the program with a fault in a system call of its main thread.
    private (int ExitCode, string[] Lines) Checkpointer(string fault, int count, string? keys = null)
    {
        Needs.Strace();
        var program = Path.Combine(AppContext.BaseDirectory, "Flotilla.Checkpointer.dll");
        string[] arguments = ["-o", "/dev/null", "-e", $"inject={fault}", "dotnet", program, Folder, keys ?? $"{Keys}", $"{count}"];
        var start = new ProcessStartInfo("strace", arguments) { UseShellExecute = false, RedirectStandardOutput = true };
        start.Environment["DOTNET_EnableDiagnostics"] = "0"; // A killed runtime would leave its sockets behind.
        start.Environment["DOTNET_TC_CallCountingDelayMs"] = "FFFFFF"; // The process exits before optimized code would pay off.
        using var process = Process.Start(start)!;
        var lines = process.StandardOutput.ReadToEnd().Split('\n', StringSplitOptions.RemoveEmptyEntries);
        process.WaitForExit();
        return (process.ExitCode, lines);
    }
}
