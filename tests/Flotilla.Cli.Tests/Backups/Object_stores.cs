using Flotilla.Backup.Folders;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Fakes;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Backups of a real node into object stores with habits of their own.</summary>
public sealed class Object_stores : IAsyncLifetime
{
    private const string Encryption = "x-amz-server-side-encryption";

    private readonly FakeBucket _bucket = new();
    private ProxiedCluster _cluster = null!;
    private Env _env = null!;

    private string Steps => string.Join(' ', _bucket.Objects.Keys.Select(static name => name[5..9]).Order(StringComparer.Ordinal));

    public async ValueTask InitializeAsync()
    {
        await _bucket.StartAsync();
        _cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 1);
        var secret = Path.Combine(Terminal.TempDir(), "secret");
        await File.WriteAllTextAsync(secret, "sesame");
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(secret, UnixFileMode.UserRead);
        }

        _env = _cluster.Env;
        _env["FLOTILLA_S3_ENDPOINT"] = _bucket.Url;
        _env["FLOTILLA_S3_ACCESS_KEY"] = "ann";
        _env["FLOTILLA_S3_SECRET_KEY_FILE"] = secret;
        Assert.Equal(0, (await Terminal.RunAsync(["put", "a", "1"], _env)).Exit);
    }

    public async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        await _bucket.DisposeAsync();
    }

    [Fact]
    public async Task A_truncated_listing_is_continued_or_is_an_error()
    {
        await BackUpAsync(0);
        await BackUpAsync(0);
        Assert.Matches("newest backup is s3://shop/000002", await BackUpAsync(0, "--verify"));
        _bucket.Script = static (request, _) => request.QueryString = default;
        Assert.Matches("lists only a part", await BackUpAsync(1, "--verify"));
    }

    [Fact]
    public async Task A_locked_backup_keeps_only_its_own_chain_and_fails_no_run()
    {
        await BackUpAsync(0);
        await BackUpAsync(0);
        await BackUpAsync(0, "--incremental");
        await BackUpAsync(0);
        _bucket.Script = static (request, response) =>
        {
            var isLocked = request.Method is "DELETE" && request.Path.Value!.Contains("2.01-", StringComparison.Ordinal);
            var listsUploads = request.Method is "GET" && request.Query.ContainsKey("uploads");
            response.StatusCode = isLocked || listsUploads ? 403 : 200;
        };
        Assert.Matches("(?s)could not delete.*deleted: 2.*could not list the uploads", await BackUpAsync(0, "--keep", "1"));
        Assert.Equal("2.00 2.01 4.00", Steps);
    }

    [Fact, Slow]
    public async Task A_backup_that_the_store_damages_is_not_recorded_and_replaces_none()
    {
        Fill(1);
        await BackUpAsync(0);
        var recorded = await LastBackupAsync();
        _bucket.Completing = _ => Task.FromResult(_bucket.Parts[0][500_000]++);
        Assert.Matches("failed its check", await BackUpAsync(1, "--keep", "1"));
        Assert.Equal("1.00", Steps);
        Assert.Equal(1, (await Terminal.RunAsync(["backup", "s3://shop/monday"], _env)).Exit);
        Assert.Equal(recorded, await LastBackupAsync());
    }

    [Theory, Slow, InlineData(0, "^monday$"), InlineData(1, "^monday$"), InlineData(2, "^monday.*partial$")]
    public async Task One_good_object_stays_whichever_upload_of_a_replacement_is_damaged(int damaged, string good)
    {
        Fill(1);
        Assert.Equal(0, (await Terminal.RunAsync(["backup", "s3://shop/monday"], _env)).Exit);
        var older = _bucket.Objects["monday"];
        var uploads = 0;
        _bucket.Completing = _ => Task.FromResult(++uploads == damaged ? _bucket.Parts[0][500_000]++ : 0);
        Assert.Equal(Math.Sign(damaged), (await Terminal.RunAsync(["backup", "s3://shop/monday"], _env)).Exit);
        Assert.Equal(damaged == 1, older == _bucket.Objects["monday"]);
        var last = _bucket.Objects.Keys.Max(StringComparer.Ordinal);
        Assert.Matches(good, last);
        Assert.Equal(0, (await Terminal.RunAsync(["backup", "--verify", $"s3://shop/{last}"], _env)).Exit);
    }

    [Fact]
    public async Task A_key_that_may_not_delete_replaces_an_object_with_a_warning()
    {
        _bucket.Objects["monday"] = [];
        _bucket.Script = static (request, response) => response.StatusCode = request.Method is "DELETE" ? 403 : 200;
        var result = await Terminal.RunAsync(["backup", "s3://shop/monday"], _env);
        Assert.Equal(0, result.Exit);
        Assert.Matches("replaced before the new one is checked", result.Err);
        Assert.NotEmpty(Assert.Single(_bucket.Objects).Value);
    }

    [Fact, Slow]
    public async Task A_cluster_knows_a_backup_that_was_never_recorded_and_leaves_its_series_to_a_copy()
    {
        await BackUpAsync(0);
        _bucket.Script = static (request, response) => response.StatusCode = request.Method is "HEAD" ? 403 : 200;
        await BackUpAsync(1);
        _bucket.Script = static (_, _) => { };
        Assert.Matches("deleted: 2", await BackUpAsync(0, "--keep", "1"));

        var series = BackupName.Parse(_bucket.Objects.Keys.Single())!.Series;
        _bucket.Objects[BackupName.Of(4, 0, BackupName.NewId(DateTimeOffset.UtcNow), series).Text] = [];
        Assert.Matches("new series", await BackUpAsync(0, "--keep", "1"));
        Assert.DoesNotMatch("new series", await BackUpAsync(0, "--keep", "1"));
        Assert.Equal("3.00 4.00 6.00", Steps);
    }

    [Fact, Slow]
    public async Task A_completion_may_take_as_long_as_the_store_sends_spaces()
    {
        var clock = (ManualClock)_env.Time!;
        _bucket.Completing = async response =>
        {
            for (var minute = 0; minute < 10; minute++)
            {
                clock.Advance(TimeSpan.FromMinutes(1));
                await response.WriteAsync(" ");
                await clock.TimerAsync(TimeSpan.FromSeconds(75));
            }
        };
        Assert.DoesNotMatch("silent", await BackUpAsync(0));
    }

    [Fact, Slow]
    public async Task All_parts_but_the_last_are_equal_and_suffice_for_the_cluster()
    {
        Fill(11);
        await BackUpAsync(0, "--s3-part-size", "5MiB");
        Assert.Equal([5 << 20, 5 << 20], _bucket.Parts.SkipLast(1).Select(static part => part.Length));
        Assert.Equal([16, 16, 512, 1024], new[] { 0, 30L << 30, 1L << 40, 1L << 50 }.Select(static n => S3Upload.PartBytesFor(n) >> 20));
    }

    [Fact]
    public async Task Encryption_is_requested_and_a_store_that_ignores_it_is_noticed()
    {
        Assert.Matches("may not be encrypted", await BackUpAsync(0, "--s3-encryption", "AES256"));
        _bucket.Script = static (request, response) =>
        {
            var isEncrypted = request.Headers[Encryption] == "aws:kms" && request.Headers[Encryption + "-aws-kms-key-id"] == "alias/a";
            response.StatusCode = request.Query.ContainsKey("uploads") && !isEncrypted ? 403 : 200;
            response.Headers[Encryption] = "aws:kms";
        };
        await BackUpAsync(1);
        Assert.DoesNotMatch("encrypted", await BackUpAsync(0, "--s3-encryption", "aws:kms", "--s3-kms-key", "alias/a"));
    }

    [Theory, InlineData(301), InlineData(307)]
    public async Task A_redirect_names_the_place_and_the_region_of_the_bucket(int status)
    {
        _bucket.Script = (_, response) =>
        {
            response.StatusCode = status;
            response.Headers.Location = $"{_bucket.Url}/shop/";
            response.Headers["x-amz-bucket-region"] = "north";
        };
        Assert.Matches($"{status}, a redirect to {_bucket.Url}; .* region north. Set --s3-endpoint", await BackUpAsync(1));
    }

    private Task<long?> LastBackupAsync() =>
        _cluster.Nodes.RunAsync(static nodes => Task.FromResult(nodes[0].Gateway.Status.LastBackup!.AtMs));

    private void Fill(int megabytes)
    {
        for (var i = 0; i < megabytes; i++)
        {
            var value = new byte[1 << 20];
            new Random(i).NextBytes(value);
            _cluster[0].Set($"k{i}", value);
        }
    }

    private async Task<string> BackUpAsync(int exit, params string[] flags)
    {
        var result = await Terminal.RunAsync(["backup", "s3://shop/", .. flags], _env);
        Assert.True(result.Exit == exit, $"{result.Exit}: {result.Err}");
        return result.Err;
    }
}
