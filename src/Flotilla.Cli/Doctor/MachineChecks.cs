using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Flotilla.Node.Network;
using Flotilla.Server;
using Flotilla.Server.Requests;
using Flotilla.Storage.Identity;
using static Flotilla.Cli.Doctor.CommonChecks;
using static Flotilla.Cli.Doctor.Diagnosis;

namespace Flotilla.Cli.Doctor;

/// <summary>Judges what was measured on a machine. Pure functions.</summary>
internal static class MachineChecks
{
    private const long LeastMemory = 256L << 20;
    private const long UsualReserve = 256L << 20;
    private const int EnoughFiles = 8192;

    private static readonly string[] ChecksThatNeedSettings = ["ports", "addresses", "certificates"];

    /// <summary>Replacing a CA takes longer than renewing a certificate.</summary>
    private static readonly TimeSpan ReplaceCaAhead = TimeSpan.FromDays(60);

    public static IReadOnlyList<Diagnosis> Of(MachineFacts facts) =>
    [
        .. Settings(facts.Settings),
        .. facts.Disk is { } disk ? Disk(disk, facts.Settings) : [Unchecked("disk", "Use --data-dir to check disk space and syncs.")],
        Clock(facts.IsClockSynchronized),
        OpenFiles(facts.MaxOpenFiles, facts.Disk?.Process),
        Memory(facts.MemoryBytes, facts.Settings.Memory),
        facts.Cores is { } cores ? Cpu(cores) : Unchecked("cpu", "The number of CPU cores is unknown."),
        .. facts.Settings.Options is null
            ? ChecksThatNeedSettings.Select(static check => Unchecked(check, "This needs valid settings of a node."))
            : [.. facts.Ports.Select(port => Port(port, facts)), .. Addresses(facts), Certificates(facts)],
    ];

    private static IEnumerable<Diagnosis> Settings(NodeSettings settings) =>
    [
        settings switch
        {
            { Refusal: { } refusal } => Bad("settings", $"The node would not start: {refusal}"),
            { Options: { } node } => Ok("settings", $"The settings of node {node.NodeId} are valid."),
            _ => Unchecked("settings", "Give the flags of a node, or its --env-file or --config."),
        },
        .. settings.Warnings.Select(static text => Warning("settings", text)),
    ];

    private static IEnumerable<Diagnosis> Disk(DiskFacts disk, NodeSettings settings)
    {
        yield return disk switch
        {
            { IsDenied: true } => Warning(
                "data", $"This user can't use {disk.Path}. Run doctor as the node's user. If you did, make that user the owner."),
            { Failure: TimeoutException } => Bad("data", $"The disk of {disk.Path} hangs. Read the kernel's log, and replace the disk."),
            { Failure: DataDirectoryException damage } => Bad("data", damage.Message),
            { Failure: { } failure } => Bad("data", $"{failure.Message.TrimEnd('.')}. --data-dir must be writable and have free space."),
            { Owner: null } => Ok("data", $"The node has no data yet, and this user can write to {disk.Path}."),
            _ when settings.Options is { } node && node.NodeId.Value != disk.Owner =>
                Bad("data", $"{disk.Path} belongs to node {disk.Owner}, not to {node.NodeId}. Correct --node-id or --data-dir."),
            { Process: { } process } => Ok("data", $"Node {disk.Owner} runs as process {process.Id}, with {disk.Path}."),
            _ => Bad("data", $"Node {disk.Owner} does not run here. Start it; if it exits again, its log says why."),
        };
        if (disk.FileSystem is "tmpfs" or "ramfs" or "udev" or "overlay" or "overlayfs")
        {
            yield return Warning(
                "disk", $"{disk.Path} is in memory or in a container's writable layer, so it is not persistent. Use a disk or a volume.");
        }

        yield return disk.FreeBytes is { } free
            ? FreeSpace($"in {disk.Path}", free, settings.Options?.DiskReserveBytes ?? UsualReserve)
            : Unchecked("disk", "This needs a usable data directory.");
        yield return disk.Sync is { } mean ? Sync($"in {disk.Path}", mean) : Unchecked("sync", "This needs a usable data directory.");
    }

    private static Diagnosis Clock(bool? isSynchronized) => isSynchronized switch
    {
        true => Ok("clocks", "A time service keeps the clock synchronized."),
        false => Warning(
            "clocks", "The clock is not synchronized, so records may expire at the wrong time. Start an NTP service.",
            ClockComparison.Command),
        null => Unchecked("clocks", "The kernel does not report whether the clock is synchronized. Run timedatectl on the host."),
    };

    private static Diagnosis OpenFiles(long? limit, RunningNode? node)
    {
        const string Remedy = " That leaves few for more clients: raise LimitNOFILE in the unit, or ulimit -n.";
        var found = node is null
            ? $"A node started from here may open {limit} files."
            : $"The node uses {node.OpenFiles} of {limit} files.";

        // A node gives clients at most three quarters of the limit, so the warning begins when half of the limit is in use.
        return limit switch
        {
            null => Unchecked("open-files", "/proc does not report the limit. See ulimit -n."),
            _ when limit < EnoughFiles || node?.OpenFiles > limit / 2 => Warning("open-files", found + Remedy),
            _ => Ok("open-files", found),
        };
    }

    private static Diagnosis Memory(long? available, long? wanted)
    {
        if (available is not { } bytes)
        {
            return Unchecked("memory", "/proc does not report the memory size.");
        }

        var found = $"The machine and its control groups allow {Size(bytes)}.";
        return bytes switch
        {
            < LeastMemory => Bad("memory", $"{found} The kernel may kill the node: give it {Size(LeastMemory)} or more."),
            _ when wanted > bytes => Warning("memory", $"{found} --memory is {Size(wanted.Value)}: lower it, or raise the limit."),
            _ => Ok("memory", found),
        };
    }

    // Too few shards are no reason for a warning, because most clusters never need all their cores.
    private static Diagnosis Cpu(int cores)
    {
        var loops = EventLoops.CountFor(cores);
        var found = $"A node started from here has {cores} CPU {(cores == 1 ? "core" : "cores")}";
        return loops == 1
            ? Ok("cpu", $"{found} and one event loop, so one shard is enough.")
            : Ok("cpu", $"{found} and {loops} event loops. It needs replicas of {loops} shards to use all loops (docs/operate/plan.md).");
    }

    private static Diagnosis Port(PortFacts port, MachineFacts facts)
    {
        var (flag, address, failure) = port;
        var isInUse = failure?.SocketErrorCode == SocketError.AddressAlreadyInUse;
        var earlierWithSamePort = facts.Ports.TakeWhile(other => other != port).FirstOrDefault(other => Overlap(other.Address, address));
        if (earlierWithSamePort is not null)
        {
            return Bad("ports", $"{earlierWithSamePort.Flag} and {flag} both have port {address.Port}. Give each a port of its own.");
        }

        if (failure is null)
        {
            return Ok("ports", $"{address} is free.");
        }

        if (isInUse && facts.Disk?.Process?.Ports.Contains(address.Port) == true)
        {
            return Ok("ports", $"The node listens on {address}.");
        }

        if (isInUse && facts.Disk is { Process: null, Failure: not null })
        {
            return Unchecked("ports", $"{address} is in use. Without a usable data directory, doctor can't tell if this node uses it.");
        }

        return Bad("ports", $"The node can't listen on {address}: {ListenFailures.Describe(address, flag, failure)}");
    }

    private static bool Overlap(HostPort a, HostPort b) =>
        a.Port != 0 && a.Port == b.Port && (a.Host == b.Host || AddressCheck.IsAny(a.Host) || AddressCheck.IsAny(b.Host));

    private static IEnumerable<Diagnosis> Addresses(MachineFacts facts) => facts.AddressWarnings
        .Select(static text => Warning("addresses", text))
        .DefaultIfEmpty(Ok("addresses", "The node's addresses fit those of the other nodes."))
        .Concat(facts.Peers.Select(static peer => Peer(peer.Address, peer.Failure)));

    private static Diagnosis Peer(HostPort address, SocketException? failure) => failure switch
    {
        null => Ok("addresses", $"{address} accepts connections."),
        { SocketErrorCode: SocketError.ConnectionRefused } =>
            Unchecked("addresses", $"Nothing listens on {address} yet, or a firewall rejects it. Repeat this when it runs."),
        _ => Warning("addresses", $"{address} can't be reached: {failure.Message}. Check the address, its machine, and firewalls."),
    };

    private static Diagnosis Certificates(MachineFacts facts)
    {
        const string Check = "certificates";
        const string Renew = "Make a new one with flotilla cert node, and copy its folder to --certs.";
        return facts.Certificates switch
        {
            null when facts.Ports.All(static port => port.Address.IsLoopback) => Ok(Check, "None are needed on loopback addresses."),
            null => Warning(Check, "Whoever reaches the ports can read and change everything. Use --certs (docs/operate/security.md)."),
            { AuthorityLeft.Ticks: <= 0 } => Bad(Check, "The CA has expired. Replace it (docs/operate/security.md)."),
            { Refusal: { } refusal } => Bad(Check, $"Other nodes refuse the certificate: {refusal}. {Renew}"),
            { AuthorityLeft: var left } when left < ReplaceCaAhead =>
                Warning(Check, $"The CA expires in {Span(left)}. Replace it, and all certificates (docs/operate/security.md)."),
            { Left: var left } when left < RenewAhead => Warning(Check, $"The certificate expires in {Span(left)}. {Renew}"),
            var (left, caLeft, _) => Ok(Check, $"The certificate is valid for {Span(left)}, and the CA for {Span(caLeft)}."),
        };
    }
}
