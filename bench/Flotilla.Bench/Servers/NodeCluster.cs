using System.Diagnostics;
using System.Net.Http.Json;
using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Bench.Loads;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Launcher;

namespace Flotilla.Bench.Servers;

/// <summary>Nodes of one build of Flotilla.</summary>
internal sealed class NodeCluster(Workspace workspace, Build build, int nodes, NodeSettings settings) : Cluster(workspace)
{
    private HttpClient _http = null!;
    private Certificates? _certificates;

    public Build Build => build;

    public NodeSettings Settings => settings;

    /// <summary>The time from the first start of the nodes until they took writes.</summary>
    public TimeSpan StartTime { get; private set; }

    /// <summary>The clients' CA and token; null without TLS.</summary>
    public Credentials? Credentials => _certificates is { } files ? Credentials.FromFiles(files.Authority, token: files.TokenFile) : null;

    public string Endpoints => string.Join(',', Servers.Select(static server => server.Http));

    public string ConnectionString =>
        _certificates is { } files ? $"{Endpoints},ca={files.Authority},tokenFile={files.TokenFile}" : Endpoints;

    public override async Task StartAsync()
    {
        AddServers(nodes);
        if (settings.IsSecure)
        {
            _certificates = new Certificates(Workspace.NewFolder());
            await CertifyAsync("ca");
            await CertifyAsync("user", "admin");
        }

        _http = new HttpClient(new SocketsHttpHandler { UseProxy = false, SslOptions = _certificates?.Tls() ?? new() });
        var members = NodeCommand.InitialCluster(Servers.Select(CommandOf));
        var clock = Stopwatch.StartNew();
        await Task.WhenAll(Servers.Select(server => StartNodeAsync(server, members)));
        await UntilReadyAsync();
        if (_certificates is not null)
        {
            await RunAsync("user", "token", "admin", "--out", _certificates.TokenFile);
            _http.DefaultRequestHeaders.Authorization = new("Bearer", _certificates.Token);
        }

        await UntilServingAsync();
        StartTime = clock.Elapsed;
    }

    /// <summary>Starts one more node, which joins the others.</summary>
    public async Task<Server> JoinAsync()
    {
        AddServers(1);
        string[] token = _certificates is null ? [] : ["--join-token-file", _certificates.TokenFile];
        await StartNodeAsync(Servers[^1], ["--join", $"{Servers[0].Rpc}", .. token]);
        return Servers[^1];
    }

    public Task UntilReadyAsync() => UntilAsync("all nodes to be ready", async () =>
    {
        await Task.WhenAll(Servers.Select(server => GetAsync(server, "/readyz")));
        return true;
    });

    /// <summary>Waits until the first node has written six keys, which cover the three default shards.</summary>
    public Task UntilServingAsync() => UntilAsync("a write to each shard", async () =>
    {
        await Task.WhenAll("abcdef".Select(key => PutAsync(Servers[0], $"/kv/probe-{key}", """{"value":"x"}""")));
        return true;
    });

    /// <summary>The node that leads most shards.</summary>
    public override async Task<Server> LeaderAsync()
    {
        var shards = await ShardsAsync();
        return Servers.MaxBy(server => shards.Count(shard => shard.Leader == server.Name))!;
    }

    public override RespConnection Connect(Server server) => Connect(server.Resp);

    public RespConnection Connect(Contracts.HostPort port)
    {
        var connection = new RespConnection(port, _certificates?.Tls());
        if (_certificates is not null)
        {
            connection.Call($"AUTH {_certificates.Token}");
        }

        return connection;
    }

    /// <summary>Starts a command of the build's program, such as <c>backup</c>, against these nodes.</summary>
    public Child Start(params string[] command)
    {
        string[] identity = _certificates is { } files ? ["--ca", files.Authority, "--cert", $"{files.Folder}/admin.crt"] : [];
        return Workspace.Start([build.Program, .. command, "--endpoint", Endpoints, .. identity]);
    }

    public Task<string> RunAsync(params string[] command) => Start(command).FinishAsync();

    public async Task<IReadOnlyList<ShardDocument>> ShardsAsync() =>
        (await _http.GetFromJsonAsync<ConfigDocument>(UrlOf(Servers[0], "/config")))!.Shards;

    /// <summary>A node's metric, summed over its labels; 0 if the build lacks it.</summary>
    public async Task<double> MetricAsync(Server server, string name) =>
        (await GetAsync(server, "/metrics")).Split('\n')
            .Where(line => line.Split(' ', '{')[0] == name)
            .Sum(static line => double.Parse(line.Split(' ')[^1]));

    public Task<string> GetAsync(Server server, string path) => _http.GetStringAsync(UrlOf(server, path));

    public Task<Stream> OpenStreamAsync(Server server, string path) => _http.GetStreamAsync(UrlOf(server, path));

    public async Task<string> PutAsync(Server server, string path, string json)
    {
        using var body = new StringContent(json, encoding: null, "application/json");
        using var response = await _http.PutAsync(UrlOf(server, path), body);
        var answer = await response.Content.ReadAsStringAsync();
        return response.IsSuccessStatusCode ? answer : throw new HttpRequestException($"PUT {path}: {answer}");
    }

    public override void Dispose()
    {
        _http?.Dispose();
        base.Dispose();
    }

    private static NodeCommand CommandOf(Server server) => new(server.Name, $"{server.Http}", $"{server.Rpc}", server.Folder);

    private Uri UrlOf(Server server, string path) => new($"{(settings.IsSecure ? "https" : "http")}://{server.Http}{path}");

    private Task<string> CertifyAsync(params string[] what) =>
        Workspace.RunAsync([build.Program, "cert", .. what, "--certs", _certificates!.Folder]);

    private async Task StartNodeAsync(Server server, params string[] flags)
    {
        if (_certificates is not null)
        {
            await CertifyAsync("node", server.Name, server.Http.Host);
            flags = [.. flags, "--certs", $"{_certificates.Folder}/{server.Name}"];
        }

        // A variable and not a flag, since earlier releases refuse an unknown flag. A node that joins refuses the variable too.
        string[] bootstrap = flags.Contains("--join") ? [] : ["FLOTILLA_BOOTSTRAP_AFTER=0s"];
        server.Start(
        [
            .. bootstrap,
            .. settings.Variables, build.Program, .. CommandOf(server).With(flags),
            "--resp", $"{server.Resp}", "--resp-cluster", $"{server.RespCluster}", .. settings.Flags,
        ]);
    }

    private sealed record Certificates(string Folder)
    {
        public string Authority => $"{Folder}/ca.crt";

        public string TokenFile => $"{Folder}/admin.token";

        public string Token => File.ReadAllText(TokenFile).Trim();

        public SslClientAuthenticationOptions Tls() => new()
        {
            TargetHost = "127.0.0.1",
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                CustomTrustStore = { X509CertificateLoader.LoadCertificateFromFile(Authority) },
                RevocationMode = X509RevocationMode.NoCheck,
            },
        };
    }
}
