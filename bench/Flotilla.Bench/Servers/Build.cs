using System.Reflection;
using System.Runtime.Loader;

namespace Flotilla.Bench.Servers;

/// <summary>A build of Flotilla.</summary>
/// <param name="Program">The path of its program.</param>
/// <param name="WithItsClient">This assembly, bound to the build's .NET client. A bare program gets this checkout's client.</param>
internal sealed record Build(string Program, Assembly WithItsClient)
{
    /// <summary>Finds the build in a folder, or builds a commit unless that was done before.</summary>
    public static async Task<Build> FindAsync(string source, Workspace workspace)
    {
        var folder = Path.GetFullPath(Directory.Exists(source) ? source : await BuildCommitAsync(source, workspace));
        var isCheckout = Directory.Exists($"{folder}/src/Flotilla.Cli");
        var program = isCheckout ? $"{OutputOf(folder, "Flotilla.Cli")}/flotilla" : $"{folder}/flotilla";
        if (!File.Exists(program))
        {
            throw new UsageException($"there is no {program}. To build a checkout, run its ./flotilla --version");
        }

        await Console.Error.WriteLineAsync($"{source}: {(await workspace.RunAsync(program, "--version")).Trim()}");
        var own = typeof(Build).Assembly;
        var bound = isCheckout ? new ClientContext(OutputOf(folder, "Flotilla.Client")).LoadFromAssemblyPath(own.Location) : own;
        return new Build(program, bound);
    }

    /// <summary>A project's output folder. An earlier release may target .NET 10.</summary>
    private static string OutputOf(string checkout, string project)
    {
        var release = $"{checkout}/src/{project}/bin/Release";
        return Directory.Exists($"{release}/net10.0") && !Directory.Exists($"{release}/net11.0")
            ? $"{release}/net10.0"
            : $"{release}/net11.0";
    }

    private static async Task<string> BuildCommitAsync(string commit, Workspace workspace)
    {
        try
        {
            await workspace.RunAsync("git", "-C", Workspace.Checkout, "rev-parse", "--verify", $"{commit}^{{commit}}");
        }
        catch (IOException)
        {
            throw new UsageException($"'{commit}' is not a folder, a commit of this clone, redis, etcd or garnet");
        }

        await Console.Error.WriteLineAsync($"{commit}: building, unless it is in artifacts/releases");
        var assembly = await workspace.RunAsync($"{Workspace.Checkout}/scripts/shared/build-release.sh", commit, "--machine-code");
        return assembly[..assembly.LastIndexOf("/src/", StringComparison.Ordinal)];
    }

    private sealed class ClientContext(string folder) : AssemblyLoadContext
    {
        protected override Assembly? Load(AssemblyName assemblyName) => assemblyName.Name is "Flotilla.Client" or "Flotilla.Contracts"
            ? LoadFromAssemblyPath($"{folder}/{assemblyName.Name}.dll")
            : null;
    }
}
