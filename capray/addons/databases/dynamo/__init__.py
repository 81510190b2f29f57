"""The parts that connect the model of Dynamo to the rest of capray."""
