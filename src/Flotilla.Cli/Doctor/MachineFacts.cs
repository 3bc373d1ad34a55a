using System.Net.Sockets;
using Flotilla.Contracts;

namespace Flotilla.Cli.Doctor;

/// <summary>What was measured on this machine. Null stands for what could not be measured.</summary>
internal sealed record MachineFacts(NodeSettings Settings)
{
    public DiskFacts? Disk { get; init; }

    public bool? IsClockSynchronized { get; init; }

    /// <summary>The open file limit of the running node, or else that of this process.</summary>
    public long? MaxOpenFiles { get; init; }

    /// <summary>The memory limit of the running node, or else that of this process.</summary>
    public long? MemoryBytes { get; init; }

    /// <summary>The CPU cores that this process may use.</summary>
    public int? Cores { get; init; }

    public IReadOnlyList<PortFacts> Ports { get; init; } = [];

    /// <summary>The other nodes that the settings of a new node name.</summary>
    public IReadOnlyList<(HostPort Address, SocketException? Failure)> Peers { get; init; } = [];

    /// <summary>What the node would log about its own addresses.</summary>
    public IReadOnlyList<string> AddressWarnings { get; init; } = [];

    public CertificateFacts? Certificates { get; init; }
}

/// <summary>The data directory, or the nearest directory above it that exists.</summary>
internal sealed record DiskFacts(string Path)
{
    /// <summary>The node whose data the directory holds.</summary>
    public string? Owner { get; init; }

    /// <summary>The process that uses the directory.</summary>
    public RunningNode? Process { get; init; }

    public string? FileSystem { get; init; }

    public long? FreeBytes { get; init; }

    /// <summary>The mean time to write and sync one page.</summary>
    public TimeSpan? Sync { get; init; }

    /// <summary>The error that has ended the measurements.</summary>
    public Exception? Failure { get; init; }

    /// <summary>Whether this user lacks the permission to read or write the directory.</summary>
    public bool IsDenied => Failure is UnauthorizedAccessException or { InnerException: UnauthorizedAccessException };
}

/// <summary>The process of a node, with the ports on which it listens.</summary>
internal sealed record RunningNode(int Id, int OpenFiles, IReadOnlyList<int> Ports);

/// <summary>An address of the node, with the reason why a new process can't listen there.</summary>
internal sealed record PortFacts(string Flag, HostPort Address, SocketException? Failure);

/// <summary>How long the node's certificate and its CA stay valid, and why other nodes would refuse it.</summary>
internal sealed record CertificateFacts(TimeSpan Left, TimeSpan AuthorityLeft, string? Refusal = null);
