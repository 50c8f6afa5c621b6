# Weights, gradients and optimiser split over the GPUs by PyTorch (FSDP2):
#   accelerate launch --config_file specs/accelerate/fsdp2.yaml -m refinery train SPEC
# Not for ewc, l2sp, probes and compared gradients, which look at whole weights and say so.
compute_environment: LOCAL_MACHINE
distributed_type: FSDP
fsdp_config:
  fsdp_version: 2
  fsdp_auto_wrap_policy: TRANSFORMER_BASED_WRAP
  fsdp_reshard_after_forward: true
  fsdp_state_dict_type: FULL_STATE_DICT
  fsdp_cpu_ram_efficient_loading: false # every process reads the weights itself
  fsdp_offload_params: false
  fsdp_activation_checkpointing: false # gradient_checkpointing in the spec does it
num_machines: 1
machine_rank: 0
num_processes: 8 # GPUs of this machine
mixed_precision: bf16
main_training_function: main
rdzv_backend: static
same_network: true
use_cpu: false
