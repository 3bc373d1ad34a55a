using Flotilla.Raft;

namespace Flotilla.Node;

/// <summary>A node or a router, as the text of a problem names it.</summary>
/// <param name="Id">The name of the process.</param>
/// <param name="IsRouter">True for a router, false for a node.</param>
public readonly record struct ReportingProcess(NodeId Id, bool IsRouter)
{
    /// <summary>"node n1" or "router r1".</summary>
    public override string ToString() => $"{(IsRouter ? "router" : "node")} {Id}";
}
