using System.Collections.Concurrent;
using System.Diagnostics;
using Flotilla.Cli.Tests.Fakes;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>
/// <c>--s3-cloud-credentials</c> with a mock of the token service. The AWS SDK reads the environment of the process, so each command
/// runs in a process of its own.
/// </summary>
public sealed class Cloud_credentials : IAsyncLifetime
{
    private const string Role = "arn:aws:iam::111122223333:role/backups";
    private const string RoleVariable = "AWS_ROLE_ARN";
    private const string FileVariable = "AWS_WEB_IDENTITY_TOKEN_FILE";
    private const string ProfileWithKey = "[default]\naws_access_key_id = ann\naws_secret_access_key = sesame\n";

    private readonly string _folder = Terminal.TempDir();
    private readonly FakeBucket _bucket = new();
    private readonly FakeTokenService _sts = new();
    private readonly Env _env = [];

    // The access key and the session token of each S3 request.
    private readonly ConcurrentQueue<string> _signers = new();

    private string TokenFile => Path.Combine(_folder, "token");

    private string ConfigFile => Path.Combine(_folder, "config");

    public async ValueTask InitializeAsync()
    {
        await _bucket.StartAsync();
        await _sts.StartAsync();
        await File.WriteAllTextAsync(TokenFile, "jwt1");
        _bucket.Script = (request, _) => RecordSigner(request);
        _env["FLOTILLA_S3_ENDPOINT"] = _bucket.Url;
        _env["FLOTILLA_TIMEOUT"] = "2m";
        _env[RoleVariable] = Role;
        _env[FileVariable] = TokenFile;
        _env["AWS_REGION"] = "eu-west-1";
        _env["AWS_STS_REGIONAL_ENDPOINTS"] = "regional";
        _env["AWS_CONFIG_FILE"] = ConfigFile;
        _env["AWS_SHARED_CREDENTIALS_FILE"] = Path.Combine(_folder, "credentials");

        // Without the SDK's own retries, the tests are quicker, and they see only ours.
        _env["AWS_MAX_ATTEMPTS"] = "1";

        // No request may leave this machine, even if the SDK ignored the address of the mock.
        _env["AWS_ENDPOINT_URL_STS"] = _sts.Url;
        _env["AWS_EC2_METADATA_DISABLED"] = "true";
        _env["https_proxy"] = $"http://{Loopback.Closed}";
        _env["no_proxy"] = "127.0.0.1";
    }

    public async ValueTask DisposeAsync()
    {
        await _sts.DisposeAsync();
        await _bucket.DisposeAsync();
    }

    [Fact, Slow]
    public async Task A_backup_renews_its_credentials_with_the_rotated_token_and_can_be_restored()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("a", [1]);
        _env["FLOTILLA_ENDPOINT"] = server.Url;
        _env["AWS_ROLE_SESSION_NAME"] = "nightly";

        // The SDK treats credentials as expired during their last minute.
        _sts.FirstLifetime = TimeSpan.FromSeconds(59);
        _bucket.Script = (request, _) =>
        {
            RecordSigner(request);
            if (_signers.Count == 1)
            {
                File.WriteAllText(TokenFile, "jwt2");
            }
        };
        await RunAsync(0, "backup", "s3://shop/");
        Assert.Equal(["key1 session1", "key2 session2"], _signers.Distinct());
        Assert.Equal(
            [$"{Role} nightly jwt1", $"{Role} nightly jwt2"],
            _sts.Requests.Select(static form => $"{form["RoleArn"]} {form["RoleSessionName"]} {form["WebIdentityToken"]}"));

        await using var empty = await NodeProxy.StartAsync();
        _env["FLOTILLA_ENDPOINT"] = empty.Url;
        Assert.Matches("restored 1 of 1", await RunAsync(0, "restore", "s3://shop/"));
        Assert.Equal("key3 session3", _signers.Last());
    }

    [Fact, Slow]
    public async Task Transient_errors_of_the_token_service_are_retried()
    {
        _sts.Errors.Enqueue((503, "ServiceUnavailable"));
        _sts.Errors.Enqueue((400, "Throttling"));
        _sts.Errors.Enqueue((400, "IDPCommunicationError"));
        Assert.Matches($"AWS STS could not issue credentials for {Role}: it answered 503.*Trying again", await ListEmptyBucketAsync());
        Assert.Equal(["key1 session1"], _signers);
    }

    [Theory, Slow, InlineData(403, "AccessDenied"), InlineData(404, "NotFound")]
    public async Task A_refusal_is_not_retried_and_no_other_credentials_are_used(int status, string code)
    {
        await File.WriteAllTextAsync(ConfigFile, ProfileWithKey, TestContext.Current.CancellationToken);
        _sts.Errors.Enqueue((status, code));
        var err = await RunAsync(1, "backup", "--verify", "s3://shop/monday");
        Assert.Equal($"flotilla: AWS STS could not issue credentials for {Role}: it answered {status} {code} (No: [token])", err.Trim());
        Assert.Single(_sts.Requests);
        Assert.Empty(_signers);
    }

    [Theory, Slow, InlineData(true), InlineData(false)]
    public async Task A_silent_or_unreachable_token_service_is_given_up(bool isReachable)
    {
        _sts.IsSilent = true;
        _env["AWS_ENDPOINT_URL_STS"] = isReachable ? _sts.Url : $"http://{Loopback.Closed}";
        _env["FLOTILLA_S3_GIVE_UP_AFTER"] = "1s";
        Assert.Matches($"flotilla: AWS STS could not issue credentials for {Role}", await ListAsync(5));
    }

    [Theory, Slow, InlineData(null, "token file can't be read"), InlineData("\n", "token file .*token is empty")]
    public async Task A_missing_or_empty_token_file_is_reported_before_any_request(string? content, string why)
    {
        File.Delete(TokenFile);
        if (content is not null)
        {
            await File.WriteAllTextAsync(TokenFile, content, TestContext.Current.CancellationToken);
        }

        Assert.Matches(why, await ListAsync(2));
        Assert.Empty(_sts.Requests);
    }

    [Theory, Slow]
    [InlineData(RoleVariable, "", $"{FileVariable} is set without {RoleVariable}")]
    [InlineData(FileVariable, "token", $"{FileVariable} is not an absolute path")]
    [InlineData("AWS_ROLE_SESSION_NAME", "every night", "AWS_ROLE_SESSION_NAME does not consist of")]
    public async Task An_unusable_variable_is_named(string variable, string value, string why)
    {
        _env[variable] = value;
        Assert.Matches($"{why}.*, and there are no other AWS credentials", await ListAsync(2));
    }

    [Fact, Slow]
    public async Task With_only_one_of_the_variables_a_profile_is_still_used_after_a_warning()
    {
        await File.WriteAllTextAsync(ConfigFile, ProfileWithKey, TestContext.Current.CancellationToken);
        _env.Remove(FileVariable);
        Assert.Matches($"warning: {RoleVariable} is set without {FileVariable}", await ListEmptyBucketAsync());
        Assert.Equal(["ann"], _signers);
    }

    [Fact, Slow]
    public async Task A_key_in_the_environment_is_preferred_to_web_identity()
    {
        _env["AWS_ACCESS_KEY_ID"] = "bob";
        _env["AWS_SECRET_ACCESS_KEY"] = "sesame";
        await ListEmptyBucketAsync();
        Assert.Equal(["bob"], _signers);
        Assert.Empty(_sts.Requests);
    }

    [Fact, Slow]
    public async Task A_profile_can_assume_a_role_with_the_web_identity_of_another_profile()
    {
        var profiles = $"""
            [default]
            role_arn = {Role}
            source_profile = pod
            [profile pod]
            role_arn = {Role}-pod
            web_identity_token_file = {TokenFile}
            """;
        await File.WriteAllTextAsync(ConfigFile, profiles, TestContext.Current.CancellationToken);
        _env.Remove(RoleVariable);
        _env.Remove(FileVariable);
        await ListEmptyBucketAsync();
        Assert.Equal(
            [$"AssumeRoleWithWebIdentity {Role}-pod", $"AssumeRole {Role}"],
            _sts.Requests.Select(static form => $"{form["Action"]} {form["RoleArn"]}"));
        Assert.Equal(["key2 session2"], _signers);
    }

    // The header begins with "AWS4-HMAC-SHA256 Credential=KEY/".
    private void RecordSigner(HttpRequest request)
    {
        var key = request.Headers.Authorization.ToString().Split('=', '/')[1];
        _signers.Enqueue($"{key} {request.Headers["x-amz-security-token"]}".TrimEnd());
    }

    private Task<string> ListAsync(int exit) => RunAsync(exit, "backup", "--list", "s3://shop/");

    // The command reaches the bucket, and fails only because there is no backup to list.
    private async Task<string> ListEmptyBucketAsync()
    {
        var output = await ListAsync(1);
        Assert.Contains("there is no backup in s3://shop/", output, StringComparison.Ordinal);
        return output;
    }

    // Returns all output, which must contain no token and no secret.
    private async Task<string> RunAsync(int exit, params string[] arguments)
    {
        var start = new ProcessStartInfo("dotnet", [WorkTree.Program, .. arguments, "--s3-cloud-credentials"])
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
        };
        foreach (var name in start.Environment.Keys.Where(static name => name.StartsWith("AWS_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }

        foreach (var (name, value) in _env)
        {
            start.Environment[name] = value;
        }

        var run = await Process.RunAndCaptureTextAsync(start, TestContext.Current.CancellationToken);
        var output = run.StandardOutput + run.StandardError;
        Assert.True(run.ExitStatus.ExitCode == exit, $"{run.ExitStatus.ExitCode}: {output}");
        Assert.DoesNotMatch("(jwt|secret|session)[0-9]|sesame", output);
        return output;
    }
}
